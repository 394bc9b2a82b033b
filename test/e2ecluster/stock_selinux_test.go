// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"
)

// picot needs no setting on a node with SELinux enforcing. Routers and taps work there, although their pods are
// confined. "make test-stock" runs this test.
func TestStockNodeWithSELinux(t *testing.T) {
	s := startStock(t, "selinux")
	t.Cleanup(func() { s.checkDenials(t) })
	s.runSteps(t, []stockStep{
		{"install", s.installWithController},
		{"connectivity", s.testConnectivity},
		{"upgrade", s.upgrade},
		{"confinement", s.checkConfinement},
		{"router", s.startRouter},
		{"tap", s.openTap},
		{"reboot", func(t *testing.T) {
			s.reboot(t)
			s.pingThroughRouter(t)
		}},
		{"uninstall", func(t *testing.T) {
			s.run(t, "kubectl delete pod member --now; kubectl delete namespace picot-routers --timeout=5m")
			s.uninstall(t)
		}},
	})
}

// installWithController also puts the controller on the stock node, because SELinux confines it, unlike the agent.
func (s *stockTest) installWithController(t *testing.T) {
	s.run(t, `helm install picot deploy/chart -n picot-system --create-namespace --wait --timeout=15m --set cni.binDir=`+stockBinDir+` \
			--set 'controller.replicas=1,controller.nodeSelector.kubernetes\.io/hostname=stock'
		kubectl picot status --wait 10m`)
}

// checkConfinement shows that SELinux is in effect. The pod runs as root, which owns the directory that it mounts.
func (s *stockTest) checkConfinement(t *testing.T) {
	s.run(t, `kubectl apply -f test/e2ecluster/testdata/confined.yaml
		kubectl wait --for=condition=Ready pod/confined --timeout=5m`)
	out := s.try("kubectl exec confined -- sh -c 'cat /proc/self/attr/current; touch /host/forbidden'")
	if !strings.Contains(out, ":container_t:") || !strings.Contains(out, "Permission denied") {
		t.Errorf("an ordinary pod must run as container_t, and must not write to the node:\n%s", out)
	}
}

// startRouter starts one router of the example on the stock node, and a member of its Network on node1.
func (s *stockTest) startRouter(t *testing.T) {
	if loaded := s.on(t, "stock", `grep -w "nft_masq\|nft_reject_inet" /proc/modules || true`); loaded != "" {
		t.Fatalf("the router's modules are loaded already, so this step would prove nothing:\n%s", loaded)
	}
	s.run(t, `sed 's/replicas: 2/replicas: 1/; s/^\( *\)containers:/\1nodeName: stock\n&/' `+routerExample+` | kubectl apply -f -
		`+inRouters+"rollout status deployment --timeout=5m")
	s.startPod(t, "member", "node1", `--annotations='picot.dev/networks=[{"name": "office", "default-route": []}]'`)
	s.pingThroughRouter(t)
}

// pingThroughRouter waits until the member reaches the cluster addresses of the pod "client" through the router.
func (s *stockTest) pingThroughRouter(t *testing.T) {
	t.Helper()
	for address := range strings.FieldsSeq(s.run(t, "kubectl get pod client -o jsonpath='{.status.podIPs[*].ip}'")) {
		s.await(t, "kubectl exec member -- ping -c 1 -I net1 "+address)
	}
}

// openTap gives the confined pod a tap, and opens it there. The node has no Multus, so the script calls the plugin as
// Multus' thin plugin does: in the domain of the container runtime.
func (s *stockTest) openTap(t *testing.T) {
	// The plugin gets the label of its directory, as in a relabelling of the node. picot must restore its own label.
	s.on(t, "stock", "restorecon -Fv /usr/lib/cni/picot | grep container_file_t")
	s.await(t, "test/lab/cluster/cluster exec stock ls -Z /usr/lib/cni/picot | grep dockerd_exec_t")
	uid := s.run(t, "kubectl get pod confined -o jsonpath='{.metadata.uid}'")
	callPlugin := func(command string) {
		s.on(t, "stock", `export CNI_COMMAND=`+command+` CNI_CONTAINERID=confined CNI_IFNAME=tap0 CNI_PATH=/usr/lib/cni
			export CNI_NETNS=/proc/$(pgrep -xf "sleep 54321")/ns/net
			export CNI_ARGS="K8S_POD_NAMESPACE=default;K8S_POD_NAME=confined;K8S_POD_UID=`+uid+`"
			runcon $(ps -o label= -C containerd) env /usr/lib/cni/picot \
				<<<"{\"cniVersion\": \"1.0.0\", \"name\": \"red\", \"type\": \"picot\", \"network\": \"red\", \"deviceType\": \"tap\"}"`)
	}
	callPlugin("ADD")
	// Without NET_ADMIN, tunctl cannot create a tap. It can only open the existing one.
	s.run(t, "kubectl exec confined -- tunctl -t tap0")
	callPlugin("DEL")
	s.run(t, "kubectl delete pod confined --timeout=5m")
}

// checkDenials fails the test if SELinux has denied a container anything that picot needs.
func (s *stockTest) checkDenials(t *testing.T) {
	denials := s.on(t, "stock", `grep -h "denied.*permissive=0" /var/log/audit/audit.log* || true`)
	const forbiddenWrite = `comm="touch"`
	if !strings.Contains(denials, forbiddenWrite) {
		t.Error("the audit log lacks the denied write of the step confinement")
	}
	for denial := range strings.Lines(denials) {
		// The controller works without the list of its node's TCP connections
		// (docs/guides/native-srv6.md#locators-that-are-refused).
		optional := strings.Contains(denial, `comm="picot-controlle"`) && strings.Contains(denial, "tclass=netlink_tcpdiag_socket")
		if !optional && !strings.Contains(denial, forbiddenWrite) {
			t.Error(denial)
		}
	}
}
