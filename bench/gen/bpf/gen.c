// SPDX-License-Identifier: GPL-2.0 OR Apache-2.0
//
// gen_source runs under BPF_PROG_TEST_RUN with live frames: the kernel makes the
// frames from its page pool, the program writes what changes and redirects
// them into a device. Without live frames gen_seed has the kernel copy one frame
// many times, and gen_copy writes what changes. gen_sink counts and drops them at
// the other end. gen_mirror turns frames around.

#include <linux/bpf.h>
#include <linux/pkt_cls.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

char LICENSE[] SEC("license") = "Dual BSD/GPL";

#define FIELDS 4
#define MAGIC 0x7063

// The source writes this stamp into each frame, at the offset stamp_at.
struct stamp {
	__be16 magic;
	__u16 balance; // keeps the checksum of the template valid
	__be32 flow;
	__be64 sequence; // the frame's number within its flow, starting at 0
} __attribute__((packed));

const volatile __u32 stamp_at;	       // the offset of the stamp in a frame; 0 means no stamp
const volatile __u32 flows = 1;	       // the number of flows, which take turns
const volatile __u32 field_at[FIELDS]; // offsets of words that are set to base + flow; 0 means unused
const volatile __u16 field_base[FIELDS];
const volatile __u16 field_summed[FIELDS]; // nonzero if the checksum covers the field
const volatile __u32 template_sum;	   // the sum of the overwritten words, in native byte order

__u32 flow;
__u64 sequence;
__u64 produced;
__u32 surplus; // the number of frame copies that gen_copy must drop next

struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP);
	__type(key, __u32);
	__type(value, __u64);	// struct bpf_devmap_val
	__uint(max_entries, 1); // set by the loader
} out SEC(".maps");

static __always_inline __u32 fold(__u64 sum)
{
	sum = (sum >> 32) + (sum & 0xffffffff);
	sum = (sum >> 16) + (sum & 0xffff);
	sum = (sum >> 16) + (sum & 0xffff);
	sum = (sum >> 16) + (sum & 0xffff);
	return sum;
}

static __always_inline void write_next(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	__u32 i, at, changed = 0;

#pragma unroll
	for (i = 0; i < FIELDS; i++) {
		at = field_at[i];
		if (!at || data + at + 2 > end)
			break;
		__u16 word = bpf_htons(field_base[i] + flow);

		*(__u16 *)(data + at) = word;
		if (field_summed[i])
			changed += word;
	}
	at = stamp_at;
	if (at && data + at + sizeof(struct stamp) <= end) {
		struct stamp *s = data + at;
		__u64 seq = bpf_cpu_to_be64(sequence);
		__u32 id = bpf_htonl(flow);

		s->magic = bpf_htons(MAGIC);
		s->flow = id;
		s->sequence = seq;
		s->balance = fold((__u64)template_sum +
				  (0xffff ^ fold((__u64)changed + bpf_htons(MAGIC) + id + fold(seq))));
	}
	if (++flow >= flows) {
		flow = 0;
		sequence++;
	}
	produced++;
}

SEC("xdp")
int gen_source(struct xdp_md *ctx)
{
	write_next(ctx);
	return bpf_redirect_map(&out, 0, 0);
}

SEC("xdp")
int gen_seed(struct xdp_md *ctx)
{
	return bpf_redirect_map(&out, 0, BPF_F_BROADCAST);
}

SEC("xdp/devmap")
int gen_copy(struct xdp_md *ctx)
{
	// Drop the first copies: if the last were dropped, the kernel would not flush the device.
	if (surplus) {
		surplus--;
		return XDP_DROP;
	}
	write_next(ctx);
	return XDP_PASS;
}

__u32 mirror_on;
__u64 mirror_collected; // the number of frames that arrived while mirror_on was 0

// swap exchanges two adjacent addresses of n 16-bit words each. That changes no checksum.
static __always_inline void swap(__u16 *words, int n)
{
	for (int i = 0; i < n; i++) {
		__u16 first = words[i];

		words[i] = words[n + i];
		words[n + i] = first;
	}
}

SEC("tc")
int gen_mirror(struct __sk_buff *skb)
{
	void *data = (void *)(long)skb->data;

	if (data + 34 > (void *)(long)skb->data_end)
		return TC_ACT_SHOT;
	if (!mirror_on) {
		__sync_fetch_and_add(&mirror_collected, 1);
		return TC_ACT_SHOT;
	}
	swap(data, 3);	    // the MACs
	swap(data + 26, 2); // the IPv4 addresses
	return TC_ACT_OK;
}

// The rest of this file is the sink, which receives the frames.

enum { FRAMES, BYTES, OTHERS, COUNTERS };

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__type(key, __u32);
	__type(value, __u64);
	__uint(max_entries, COUNTERS);
} sink_counters SEC(".maps");

// A flow seen at the sink, with a window over the newest 64 sequence numbers.
struct flow_state {
	struct bpf_spin_lock lock;
	__u32 queues; // one bit per receive queue of the flow; bit 31 includes higher queues
	__u64 next;   // the highest sequence number that arrived, plus 1
	__u64 window; // bit i is set if the sequence number next-1-i arrived
	__u64 frames;
	__u64 late;	 // new frames that arrived after a higher sequence number
	__u64 duplicate; // frames whose sequence number had arrived before
	__u64 stale;	 // frames older than the window, which may be late or duplicates
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__type(key, __u32);
	__type(value, struct flow_state);
	__uint(max_entries, 1); // set by the loader
} sink_flows SEC(".maps");

const volatile __u32 sink_stamp_at; // the offset of the stamp; 0 means that every frame counts
const volatile __u32 sink_checks;   // nonzero if the sink follows the sequence numbers

static __always_inline void count(__u32 which, __u64 n)
{
	__u64 *c = bpf_map_lookup_elem(&sink_counters, &which);

	if (c)
		*c += n;
}

static __always_inline void check(__u32 id, __u64 seq, __u32 queue)
{
	struct flow_state *f = bpf_map_lookup_elem(&sink_flows, &id);
	__u64 ahead, behind;

	if (!f)
		return;
	bpf_spin_lock(&f->lock);
	f->frames++;
	f->queues |= 1U << (queue < 31 ? queue : 31);
	if (seq >= f->next) {
		ahead = seq - f->next + 1;
		f->window = ahead < 64 ? f->window << ahead | 1 : 1;
		f->next = seq + 1;
	} else {
		behind = f->next - 1 - seq;
		if (behind >= 64) {
			f->stale++;
		} else if (f->window >> behind & 1) {
			f->duplicate++;
		} else {
			f->window |= 1ULL << behind;
			f->late++;
		}
	}
	bpf_spin_unlock(&f->lock);
}

SEC("xdp.frags")
int gen_sink(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	__u32 at = sink_stamp_at;

	if (at) {
		struct stamp *s = data + at;

		if ((void *)(s + 1) > end || s->magic != bpf_htons(MAGIC)) {
			count(OTHERS, 1);
			return XDP_PASS;
		}
		if (sink_checks)
			check(bpf_ntohl(s->flow), bpf_be64_to_cpu(s->sequence), ctx->rx_queue_index);
	}
	count(FRAMES, 1);
	count(BYTES, bpf_xdp_get_buff_len(ctx));
	return XDP_DROP;
}
