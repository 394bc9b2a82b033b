// SPDX-License-Identifier: Apache-2.0

package apitest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// "make apiserver" runs this test first. A wrong path to a program then causes one error, instead of an error in every
// test.
func TestEnvironmentNamesPrograms(t *testing.T) {
	_, err := findPrebuilt(os.Getenv)
	testkit.Must(t, err)
}

func TestPrebuiltProgramsAreFoundAsInEnvtest(t *testing.T) {
	dir := t.TempDir()
	apiserver := filepath.Join(dir, "kube-apiserver")
	etcd := filepath.Join(dir, "etcd")
	other := filepath.Join(dir, "other")
	for _, path := range []string{apiserver, etcd, other} {
		testkit.WriteProgram(t, path, nil)
	}
	for _, c := range []struct {
		name, assets, apiserver, etcd string
		want                          prebuilt
		wantError                     string
	}{
		{name: "no variable"},
		{name: "a directory", assets: dir, want: prebuilt{apiserver, etcd}},
		{name: "a path overrides the directory", assets: dir, etcd: other, want: prebuilt{apiserver, other}},
		{name: "two paths", apiserver: other, etcd: etcd, want: prebuilt{other, etcd}},
		{name: "only one path", apiserver: other, wantError: "set TEST_ASSET_ETCD"},
		{name: "a wrong directory", assets: "/nonexistent", wantError: "set KUBEBUILDER_ASSETS"},
		{name: "a wrong path", assets: dir, apiserver: dir, wantError: "set TEST_ASSET_KUBE_APISERVER"},
	} {
		env := map[string]string{assetsVariable: c.assets, apiserverVariable: c.apiserver, etcdVariable: c.etcd}
		got, err := findPrebuilt(func(name string) string { return env[name] })
		if (c.wantError == "" && (err != nil || got != c.want)) || !strings.Contains(fmt.Sprint(err), c.wantError) {
			t.Errorf("%s: found %v with the error %v; want %v and the error %q", c.name, got, err, c.want, c.wantError)
		}
	}
}

func TestPoolReusesAServerWithoutTheKindsThatATestInstalled(t *testing.T) {
	var pool Pool
	defer pool.Close()
	pids := map[int]bool{}
	for _, name := range []string{"first", "second"} {
		t.Run(name, func(t *testing.T) {
			s := pool.Get(t)
			pids[s.PID] = true
			// Each of these steps fails if its object exists.
			s.InstallKubeVirt(t)
			s.InstallPolicies(t)
			s.Apply(t, "{apiVersion: kubevirt.io/v1, kind: VirtualMachine, metadata: {name: vm, finalizers: [example.com/keep]}}")
		})
	}
	if len(pids) > 1 {
		t.Error("the second test got a new server")
	}
}

func TestEtcdOperationsAndRestart(t *testing.T) {
	s := Start(t, Options{Quota: 8 << 20})
	api := s.Client(t)
	wantNetworks := func(want int) {
		t.Helper()
		testkit.Until(t, fmt.Sprint(want, " Networks"), func() bool {
			list, err := api.Networks().List(t.Context(), metav1.ListOptions{})
			return err == nil && len(list.Items) == want
		})
	}
	s.Stop(t)
	s.Backup(t)
	s.Restart(t)

	networks := map[string]any{}
	for i := range 200 {
		name := fmt.Sprint("n", i)
		networks[name] = map[string]any{"apiVersion": v1alpha1.APIVersion, "kind": "Network", "metadata": map[string]string{"name": name}}
	}
	s.Load(t, v1alpha1.ResourceNetworks, maps.All(networks))
	wantNetworks(len(networks))

	write := func() error { return s.callEtcd("kv/put", keyValue{[]byte("large"), make([]byte, 1<<20)}, new(any)) }
	testkit.Until(t, "etcd to be full", func() bool { return write() != nil && s.EtcdStatus(t).NoSpace })
	s.Free(t)
	testkit.Must(t, write())

	s.Kill(t)
	s.Restore(t)
	s.Restart(t)
	wantNetworks(0)
}
