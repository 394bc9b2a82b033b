# A VM that was made elsewhere, and keeps its MAC and the static address 192.168.50.10 in its guest.
# The Network allocates nothing, and finds each guest's addresses as a switch would. It needs Multus
# and KubeVirt (docs/guides/import-vm.md).
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: imported}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [192.168.50.0/24]
  allocation: {exclude: [192.168.50.0/24]}
  portSecurity: MAC
  # If a VM is a DHCP server, label its template and add:
  # dhcp: {server: Network}
  # grants: [{namespaces: [default], podLabels: {app: dhcp}, roles: [DHCPServer]}]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: imported, namespace: default}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "imported", "type": "picot", "network": "imported",
     "capabilities": {"mac": true}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: legacy, namespace: default}
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        memory: {guest: 1Gi}
        devices:
          interfaces: [{name: lan, bridge: {}, macAddress: "00:50:56:00:00:10"}]
      networks: [{name: lan, multus: {networkName: imported}}]
      # Create this claim with the VM's disk. Live migration needs the access mode ReadWriteMany.
      volumes: [{name: root, persistentVolumeClaim: {claimName: legacy}}]
