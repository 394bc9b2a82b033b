// SPDX-License-Identifier: GPL-2.0 OR Apache-2.0
//
// Joins the ports of several Networks into one interface of a pod. All three
// programs run in the pod's network namespace.
//
//   port of the untagged Network ── picot_admit ─► card ─► the workload
//   port of a VLAN ─► its veth ──── picot_tag ───► card, with the VLAN's tag
//   the ports ◄──────────────────── picot_untag ── card ◄─ the workload

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/pkt_cls.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

char LICENSE[] SEC("license") = "Dual BSD/GPL";

#define MAX_VLANS 32
#define VLAN_ID 0xfff

// The mark of a frame that picot_tag has tagged. No frame of the node has a
// mark, because the kernel clears it between network namespaces.
#define TAGGED_HERE 0x7069636f

volatile const __u32 card; // the interface index of the pod's interface
volatile const __u32 count;
volatile const struct {
	__u32 id;
	__u32 veth; // the interface index of the pod's end
} vlans[MAX_VLANS];

#define for_each_vlan(i) for (__u32 i = 0; i < count && i < MAX_VLANS; i++)

// Some guests also read 0x9100 as a tag, although Linux does not.
static __always_inline int has_tag(struct __sk_buff *skb)
{
	return skb->vlan_present || skb->protocol == bpf_htons(ETH_P_8021Q) ||
	       skb->protocol == bpf_htons(ETH_P_8021AD) || skb->protocol == bpf_htons(ETH_P_QINQ1);
}

// Returns the VLAN ID in a frame's outer tag, or -1 if that is not a tag of
// IEEE 802.1Q. A packet socket leaves the tag in the frame.
static __always_inline int outer_vlan(struct __sk_buff *skb)
{
	__be16 tci;

	if (skb->vlan_present)
		return skb->vlan_proto == bpf_htons(ETH_P_8021Q) ? skb->vlan_tci & VLAN_ID : -1;
	if (skb->protocol != bpf_htons(ETH_P_8021Q) || bpf_skb_load_bytes(skb, ETH_HLEN, &tci, sizeof(tci)))
		return -1;
	return bpf_ntohs(tci) & VLAN_ID;
}

// Runs at the ingress of a VLAN's veth.
SEC("tc")
int picot_tag(struct __sk_buff *skb)
{
	if (has_tag(skb))
		return TC_ACT_SHOT;
	for_each_vlan(i) {
		if (vlans[i].veth != skb->ifindex)
			continue;
		if (bpf_skb_vlan_push(skb, bpf_htons(ETH_P_8021Q), vlans[i].id))
			break;
		skb->mark = TAGGED_HERE;
		return bpf_redirect(card, BPF_F_INGRESS);
	}
	return TC_ACT_SHOT;
}

// Runs at the ingress of the card. With a tag of its own, a member of the
// untagged Network could enter any VLAN of the workload.
SEC("tc")
int picot_admit(struct __sk_buff *skb)
{
	if (skb->mark != TAGGED_HERE)
		return has_tag(skb) ? TC_ACT_SHOT : TC_ACT_UNSPEC;
	skb->mark = 0;
	return TC_ACT_UNSPEC; // the filter of a tap comes next
}

// Runs at the egress of the card.
SEC("tc")
int picot_untag(struct __sk_buff *skb)
{
	if (!has_tag(skb)) {
		// QEMU announces a migration by RARP, and knows no VLANs.
		if (skb->protocol == bpf_htons(ETH_P_RARP))
			for_each_vlan(i)
				bpf_clone_redirect(skb, vlans[i].veth, 0);
		return TC_ACT_UNSPEC;
	}
	int id = outer_vlan(skb);

	if (id < 0 || bpf_skb_vlan_pop(skb))
		return TC_ACT_SHOT;
	if (id == 0) // the tag had only a priority
		return TC_ACT_UNSPEC;
	for_each_vlan(i) {
		if (vlans[i].id == id)
			return bpf_redirect(vlans[i].veth, 0);
	}
	return TC_ACT_SHOT;
}
