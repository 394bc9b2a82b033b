# spec.gateway is the network's router, and unrelated to the OVN gateway. picot is that
# router on every node at once: it answers ping, ARP and Neighbor Discovery for its addresses, and
# routes between the prefixes of the network. Pods get the routes to the other prefixes. Other
# destinations need spec.routes: routes.yaml.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: green}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.13.0.0/24, 10.13.1.0/24, "fd00:13::/64"]
  gateway:
    addresses: [10.13.0.1, 10.13.1.1, "fd00:13::1"]
