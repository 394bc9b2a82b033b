# An imported VM that keeps its MAC address and the static IP address 192.168.50.10 in its guest. The
# Network has no prefixes, so it works as a plain switch: picot allocates no addresses, and the guests
# can use any IPv4 and IPv6 subnets. This example requires Multus and KubeVirt
# (docs/guides/virtual-machines.md#import-an-existing-vm).
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: imported}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  portSecurity: MAC # each guest may choose its own IP addresses
  attachmentDefinitions: Generate
  # If a VM is a DHCP server or a router, uncomment these lines and the labels in the VM's template:
  # dhcp: {server: Network, routerAdvertisements: Network}
  # grants:
  # - {namespaces: [default], podLabels: {dhcp: "true"}, roles: [DHCPServer]}
  # - {namespaces: [default], podLabels: {router: "true"}, roles: [Router]}
  # If the guests use multicast, or broadcasts other than ARP and DHCP, uncomment this line:
  # multicast: GroupsAndBroadcasts
  # To use picot as the guests' gateway, list their subnets, and exclude them from address allocation:
  # prefixes: [192.168.50.0/24]
  # allocation: {exclude: [192.168.50.0/24]}
  # gateway: {addresses: [192.168.50.1]}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: legacy, namespace: default}
spec:
  runStrategy: Always
  template:
    # metadata: {labels: {dhcp: "true", router: "true"}}
    spec:
      evictionStrategy: LiveMigrateIfPossible # otherwise a drain restarts the VM
      domain:
        memory: {guest: 1Gi}
        devices:
          interfaces: [{name: lan, bridge: {}, macAddress: "00:50:56:00:00:10"}]
      networks: [{name: lan, multus: {networkName: imported}}]
      # Create this PersistentVolumeClaim from the VM's disk. Live migration requires the access mode
      # ReadWriteMany.
      volumes: [{name: root, persistentVolumeClaim: {claimName: legacy}}]
