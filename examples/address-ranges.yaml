# picot allocates from 10.12.0.128 to 10.12.0.255 and leaves out 10.12.0.200 to 10.12.0.207. The
# other addresses are free for machines that have them configured. picot ipam check finds
# addresses that are in use twice.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: mixed}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.12.0.0/24]
  allocation:
    ranges: [10.12.0.128/25]
    exclude: [10.12.0.200/29]
