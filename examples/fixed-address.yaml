# A StatefulSet whose replicas have fixed addresses on any node. The annotation picot.dev/allocate-from lists
# the addresses of db-0, db-1 and db-2. The annotation picot.dev/keep-addresses prevents other workloads from
# taking a pod's MAC and addresses while the pod does not exist.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: databases}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.11.0.0/24]
  attachmentDefinitions: Generate
  allocation: {exclude: [10.11.0.0/28]} # set aside for addresses that you choose yourself
  grants: [{namespaces: [default], chooseAddress: Any}] # pods may request the excluded addresses
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        picot.dev/networks: databases
        k8s.v1.cni.cncf.io/networks: databases
        picot.dev/allocate-from: databases=10.11.0.10, databases=10.11.0.11, databases=10.11.0.12
        picot.dev/keep-addresses: "true"
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
---
# To choose the address yourself, request it in the pod's annotations:
#   picot.dev/networks: '[{"name": "databases", "ips": ["10.11.0.6/24"]}]'
#   k8s.v1.cni.cncf.io/networks: '[{"name": "databases", "ips": ["10.11.0.6/24"]}]'
# For a device that another program created, such as a VM's tap device, write a NetworkEndpoint:
apiVersion: picot.dev/v1alpha1
kind: NetworkEndpoint
metadata: {name: legacy-vm, namespace: default}
spec:
  network: databases
  nodeName: node1
  interface: tap-legacy
  mac: "02:00:00:00:00:05"
  addresses: [10.11.0.5]
