// SPDX-License-Identifier: GPL-2.0 OR Apache-2.0
//
// Chooses which of a port's packet sockets gets a frame (PACKET_FANOUT_EBPF in
// packet(7)). The kernel takes the result modulo the number of sockets. It has
// removed the outer VLAN tag, and offsets count from the IP header.

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

char LICENSE[] SEC("license") = "Dual BSD/GPL";

// The first socket gets ARP, ICMPv6, the frames to groups and those without IP.
// So a host's announcements and reports keep their order.
#define FIRST_SOCKET 0

#define IPV4_MORE_FRAGMENTS 0x2000
#define IPV4_OFFSET 0x1fff
#define IPV6_OFFSET 0xfff8

// RFC 8200 section 4.5.
struct fragment_header {
	__u8 next;
	__u8 reserved;
	__be16 offset;
	__be32 id;
};

#define RECENT_PACKETS 256

// Each entry has the hash of a fragmented packet in its upper half, and that of
// its flow in the lower. It is one word, because several CPUs may write it.
struct recent_packets {
	__u64 entries[RECENT_PACKETS];
};

// The key is a device's index. Each port has entries of its own, so that no
// workload can overwrite those of another.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__type(key, __u32);
	__type(value, struct recent_packets);
	__uint(max_entries, 1); // the loader sets the number of ports
} picot_fragments SEC(".maps");

// Adds a word to a hash, with the finalizer of MurmurHash3.
static __always_inline __u32 mix(__u32 hash, __u32 word)
{
	hash ^= word;
	hash = (hash ^ hash >> 16) * 0x85ebca6b;
	hash = (hash ^ hash >> 13) * 0xc2b2ae35;
	return hash ^ hash >> 16;
}

// Returns both ports of the transport header at an offset, or 0 if it has none.
static __always_inline __u32 ports(struct __sk_buff *skb, __u8 protocol, __u32 offset)
{
	__u32 both = 0;

	if (protocol == IPPROTO_TCP || protocol == IPPROTO_UDP || protocol == IPPROTO_SCTP)
		bpf_skb_load_bytes(skb, offset, &both, sizeof(both));
	return both;
}

// Only a packet's first fragment has the ports of its flow. So the fragment
// that arrives first decides for all, as it does in fastpath/walk. Without
// ports, flow equals hosts.
static __always_inline __u32 follow(__u32 device, __u32 packet, __u32 hosts, __u32 flow)
{
	struct recent_packets *recent = bpf_map_lookup_elem(&picot_fragments, &device);
	volatile __u64 *entry;
	__u64 known;

	if (!recent)
		return flow;
	entry = &recent->entries[packet % RECENT_PACKETS];
	known = *entry;
	// If both have ports, the entry is of an earlier packet with the same ID.
	// Linux counts the IDs of each socket by themselves.
	if (known >> 32 == packet && (flow == hosts || (__u32)known == hosts))
		return known;
	*entry = (__u64)packet << 32 | flow;
	return flow;
}

static __always_inline __u32 hash_ipv4(struct __sk_buff *skb)
{
	struct iphdr ip;
	__u32 hosts, flow;

	if (bpf_skb_load_bytes(skb, 0, &ip, sizeof(ip)))
		return FIRST_SOCKET;
	hosts = mix(mix(ip.protocol, ip.saddr), ip.daddr);
	flow = hosts;
	if (!(ip.frag_off & bpf_htons(IPV4_OFFSET)))
		flow = mix(hosts, ports(skb, ip.protocol, ip.ihl * 4));
	if (ip.frag_off & bpf_htons(IPV4_MORE_FRAGMENTS | IPV4_OFFSET))
		return follow(skb->ifindex, mix(hosts, ip.id), hosts, flow);
	return flow;
}

static __always_inline __u32 hash_ipv6(struct __sk_buff *skb)
{
	struct fragment_header fragment;
	struct ipv6hdr ip;
	__u32 hosts = 0, flow;

	if (bpf_skb_load_bytes(skb, 0, &ip, sizeof(ip)) || ip.nexthdr == IPPROTO_ICMPV6)
		return FIRST_SOCKET;
#pragma unroll
	for (int i = 0; i < 4; i++)
		hosts = mix(mix(hosts, ip.saddr.s6_addr32[i]), ip.daddr.s6_addr32[i]);
	if (ip.nexthdr != IPPROTO_FRAGMENT)
		return mix(hosts, ports(skb, ip.nexthdr, sizeof(ip)));
	if (bpf_skb_load_bytes(skb, sizeof(ip), &fragment, sizeof(fragment)))
		return FIRST_SOCKET;
	if (fragment.next == IPPROTO_ICMPV6)
		return FIRST_SOCKET;
	flow = hosts;
	if (!(fragment.offset & bpf_htons(IPV6_OFFSET)))
		flow = mix(hosts, ports(skb, fragment.next, sizeof(ip) + sizeof(fragment)));
	return follow(skb->ifindex, mix(hosts, fragment.id), hosts, flow);
}

SEC("socket")
int picot_fanout(struct __sk_buff *skb)
{
	if (skb->pkt_type != PACKET_HOST && skb->pkt_type != PACKET_OTHERHOST)
		return FIRST_SOCKET;
	if (skb->protocol == bpf_htons(ETH_P_IP))
		return hash_ipv4(skb);
	if (skb->protocol == bpf_htons(ETH_P_IPV6))
		return hash_ipv6(skb);
	return FIRST_SOCKET;
}
