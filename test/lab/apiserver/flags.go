// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
)

// flags returns the same flags that a cluster's static Pod would pass.
func (s *Server) flags() ([]string, error) {
	dir, addr := s.config.Dir, s.config.Address
	crt, key, err := s.ca.server(
		[]net.IP{addr.IP, net.IPv4(127, 0, 0, 1), net.IPv4(10, 96, 0, 1)},
		[]string{"localhost", "kubernetes", "kubernetes.default", "kubernetes.default.svc"})
	if err != nil {
		return nil, err
	}
	crtPath := filepath.Join(dir, "server.crt")
	keyPath := filepath.Join(dir, "server.key")
	if err := errors.Join(os.WriteFile(crtPath, crt, 0o600), os.WriteFile(keyPath, key, 0o600)); err != nil {
		return nil, err
	}
	saKeyPath := filepath.Join(dir, "service-account.key")
	if _, err := loadOrCreateKey(saKeyPath); err != nil {
		return nil, err
	}

	args := []string{
		"--etcd-servers=http://" + s.etcd.String(),
		"--bind-address=" + addr.IP.String(),
		"--advertise-address=" + addr.IP.String(),
		"--external-hostname=" + addr.IP.String(),
		"--secure-port=" + strconv.Itoa(addr.Port),
		"--tls-cert-file=" + crtPath,
		"--tls-private-key-file=" + keyPath,
		"--client-ca-file=" + filepath.Join(dir, "ca.crt"),
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
		"--service-account-signing-key-file=" + saKeyPath,
		"--service-account-key-file=" + saKeyPath,
		"--service-cluster-ip-range=10.96.0.0/16",
		"--authorization-mode=Node,RBAC",
		"--enable-admission-plugins=NodeRestriction",
		"--allow-privileged=true",
		"--endpoint-reconciler-type=none",
		// Without it open watches are left alone at a stop, which then waits
		// for them until its time is up.
		"--shutdown-watch-termination-grace-period=2s",
	}

	more, err := clusterFlags(s.config.Cluster, dir, s.ca)
	if err != nil {
		return nil, err
	}
	args = append(args, more...)
	return append(args, s.config.Args...), nil
}

// clusterFlags returns the flags that depend on whether the rest of a cluster runs.
func clusterFlags(cluster bool, dir string, ca *authority) ([]string, error) {
	if !cluster {
		// No controller makes the "default" service accounts, so this plugin would refuse every Pod.
		return []string{"--disable-admission-plugins=ServiceAccount"}, nil
	}
	crt, key, err := ca.client("kube-apiserver-kubelet-client", []string{"system:masters"})
	if err != nil {
		return nil, err
	}
	crtPath := filepath.Join(dir, "kubelet-client.crt")
	keyPath := filepath.Join(dir, "kubelet-client.key")
	return []string{
		"--kubelet-client-certificate=" + crtPath,
		"--kubelet-client-key=" + keyPath,
		"--kubelet-preferred-address-types=InternalIP",
	}, errors.Join(os.WriteFile(crtPath, crt, 0o600), os.WriteFile(keyPath, key, 0o600))
}
