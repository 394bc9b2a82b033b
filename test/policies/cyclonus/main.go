// SPDX-License-Identifier: Apache-2.0

// Command cyclonus prints the test cases of Cyclonus with the verdicts of its matcher, one case for each line of JSON.
// Package policies replays them. It is a module of its own, because Cyclonus needs all of client-go.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"github.com/mattfenwick/cyclonus/pkg/generator"
	"github.com/mattfenwick/cyclonus/pkg/matcher"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// testCase is a sequence of states of one cluster.
type testCase struct {
	Name     string
	Services []service
	Steps    []json.RawMessage // each step is one state of the cluster
}

// service is a destination port that is probed.
type service struct {
	Name     string          `json:"name,omitempty"`
	Port     int             `json:"port"`
	Protocol corev1.Protocol `json:"protocol"`
}

type pod struct {
	Namespace, Name, Address string
	Labels                   map[string]string
	Ports                    []service
}

type state struct {
	Namespaces map[string]map[string]string // the labels of each namespace
	Pods       []*pod
	Policies   []*networkingv1.NetworkPolicy
	// Verdicts has a string for each sender and receiver, with "+" for each allowed service and "-" for the others.
	Verdicts [][]string

	prefix string // an address without its last two bytes
}

func main() {
	out := json.NewEncoder(os.Stdout)
	for _, family := range []struct{ name, prefix string }{{"IPv4", "10.0.%d.%d"}, {"IPv6", "fd00::%x%02x"}} {
		// The ipBlock cases allow the block of 256 addresses that contains anchor, except for the block of 16 that
		// contains it.
		anchor := newState(family.prefix).Pods[0].Address
		cases := generator.NewTestCaseGenerator(true, anchor, []string{"x", "y", "z"}, nil, nil).GenerateAllTestCases()
		var all []testCase
		for i, c := range cases {
			all = append(all, record(fmt.Sprintf("%s/generated/%d %s", family.name, i, c.Description), family.prefix, c))
		}
		for seed := range 20 {
			all = append(all, mix(fmt.Sprintf("%s/mixed/%d", family.name, seed), family.prefix, cases, uint64(seed)))
		}
		for _, c := range all {
			if err := out.Encode(c); err != nil {
				log.Fatal(err)
			}
		}
	}
}

// services lists the ports on which the pods of Cyclonus listen, and the ends of its port ranges.
func services() (all []service) {
	for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP} {
		for _, port := range []int{53, 80, 81, 85} {
			all = append(all, service{Port: port, Protocol: protocol})
		}
	}
	return all
}

// newState returns the cluster from which each case of Cyclonus starts.
func newState(prefix string) *state {
	s := &state{prefix: prefix, Namespaces: map[string]map[string]string{}}
	for _, namespace := range []string{"x", "y", "z"} {
		s.setNamespace(namespace, map[string]string{"ns": namespace})
		for _, name := range []string{"a", "b", "c"} {
			s.addPod(namespace, name, map[string]string{"pod": name})
		}
	}
	return s
}

func (s *state) setNamespace(name string, labels map[string]string) {
	s.Namespaces[name] = map[string]string{corev1.LabelMetadataName: name}
	maps.Copy(s.Namespaces[name], labels)
}

// addPod adds a pod. Successive pods get an address in an ipBlock's exception, in the rest of the block, and outside
// it.
func (s *state) addPod(namespace, name string, labels map[string]string) {
	n := 17 + len(s.Pods) + []int{0, 16, 256}[(len(s.Pods)+len(s.Pods)/3)%3]
	s.Pods = append(s.Pods, &pod{namespace, name, fmt.Sprintf(s.prefix, 1+n/256, n%256), labels, namedPorts(80, 81)})
}

// namedPorts returns the ports that Cyclonus calls serve-80 and serve-81, with the given numbers.
func namedPorts(serve80, serve81 int) (named []service) {
	for _, v := range services() {
		if name, ok := map[int]int{serve80: 80, serve81: 81}[v.Port]; ok {
			v.Name = fmt.Sprintf("serve-%d-%s", name, strings.ToLower(string(v.Protocol)))
			named = append(named, v)
		}
	}
	return named
}

func (s *state) deletePolicy(namespace, name string) {
	s.Policies = slices.DeleteFunc(s.Policies, func(p *networkingv1.NetworkPolicy) bool { return p.Namespace == namespace && p.Name == name })
}

func (s *state) setPolicy(p *networkingv1.NetworkPolicy) {
	s.deletePolicy(p.Namespace, p.Name)
	s.Policies = append(s.Policies, p)
}

func (s *state) apply(a *generator.Action) {
	switch {
	case a.CreatePolicy != nil:
		s.setPolicy(a.CreatePolicy.Policy)
	case a.UpdatePolicy != nil:
		s.setPolicy(a.UpdatePolicy.Policy)
	case a.DeletePolicy != nil:
		s.deletePolicy(a.DeletePolicy.Namespace, a.DeletePolicy.Name)
	case a.CreateNamespace != nil:
		s.setNamespace(a.CreateNamespace.Namespace, a.CreateNamespace.Labels)
	case a.SetNamespaceLabels != nil:
		s.setNamespace(a.SetNamespaceLabels.Namespace, a.SetNamespaceLabels.Labels)
	case a.DeleteNamespace != nil:
		delete(s.Namespaces, a.DeleteNamespace.Namespace)
		s.Pods = slices.DeleteFunc(s.Pods, func(p *pod) bool { return p.Namespace == a.DeleteNamespace.Namespace })
	case a.CreatePod != nil:
		s.addPod(a.CreatePod.Namespace, a.CreatePod.Pod, a.CreatePod.Labels)
	case a.SetPodLabels != nil:
		s.Pods[s.find(a.SetPodLabels.Namespace, a.SetPodLabels.Pod)].Labels = a.SetPodLabels.Labels
	case a.DeletePod != nil:
		i := s.find(a.DeletePod.Namespace, a.DeletePod.Pod)
		s.Pods = slices.Delete(s.Pods, i, i+1)
	default:
		log.Fatalf("unknown action %+v", a)
	}
}

func (s *state) find(namespace, name string) int {
	return slices.IndexFunc(s.Pods, func(p *pod) bool { return p.Namespace == namespace && p.Name == name })
}

// decide asks the matcher about every flow, and returns the state with its verdicts.
func (s *state) decide() json.RawMessage {
	policies := matcher.BuildNetworkPolicies(false, s.Policies)
	peer := func(p *pod) *matcher.TrafficPeer {
		return &matcher.TrafficPeer{IP: p.Address,
			Internal: &matcher.InternalPeer{Namespace: p.Namespace, NamespaceLabels: s.Namespaces[p.Namespace], PodLabels: p.Labels}}
	}
	s.Verdicts = make([][]string, len(s.Pods))
	for i, from := range s.Pods {
		for _, to := range s.Pods {
			verdicts := ""
			for _, v := range services() {
				flow := matcher.Traffic{Source: peer(from), Destination: peer(to), ResolvedPort: v.Port, Protocol: v.Protocol}
				for _, named := range to.Ports {
					if named.Port == v.Port && named.Protocol == v.Protocol {
						flow.ResolvedPortName = named.Name
					}
				}
				verdicts += map[bool]string{true: "+", false: "-"}[policies.IsTrafficAllowed(&flow).IsAllowed()]
			}
			s.Verdicts[i] = append(s.Verdicts[i], verdicts)
		}
	}
	text, err := json.Marshal(s)
	if err != nil {
		log.Fatal(err)
	}
	return text
}

func record(name, prefix string, c *generator.TestCase) testCase {
	s := newState(prefix)
	recorded := testCase{Name: name, Services: services()}
	for _, step := range c.Steps {
		for _, a := range step.Actions {
			s.apply(a)
		}
		recorded.Steps = append(recorded.Steps, s.decide())
	}
	return recorded
}

// mix returns a case that adds and removes the policies of other cases, while labels and named ports change. It is
// needed because nearly all generated cases have only one policy and one step.
func mix(name, prefix string, cases []*generator.TestCase, seed uint64) testCase {
	var pool []*networkingv1.NetworkPolicy
	for _, c := range cases {
		for _, a := range c.Steps[0].Actions {
			if a.CreatePolicy != nil {
				pool = append(pool, a.CreatePolicy.Policy)
			}
		}
	}
	random := rand.New(rand.NewPCG(seed, 0))
	one := func(letters string) string { return string(letters[random.IntN(len(letters))]) }
	s := newState(prefix)
	mixed := testCase{Name: name, Services: services()}
	for range 10 {
		for range 6 {
			switch p := s.Pods[random.IntN(len(s.Pods))]; random.IntN(8) {
			case 0:
				s.deletePolicy(one("xyz"), one("pqrs"))
			case 1:
				s.setNamespace(one("xyz"), map[string]string{"ns": one("xyz")})
			case 2, 3:
				p.Labels = map[string]string{"pod": one("abc")}
			case 4:
				p.Ports = namedPorts([]int{80, 81}[random.IntN(2)], []int{53, 85}[random.IntN(2)])
			default:
				policy := pool[random.IntN(len(pool))].DeepCopy()
				policy.Namespace, policy.Name = one("xyz"), one("pqrs")
				s.setPolicy(policy)
			}
		}
		mixed.Steps = append(mixed.Steps, s.decide())
	}
	return mixed
}
