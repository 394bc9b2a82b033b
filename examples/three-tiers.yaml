# A three-tier application in its own Network (docs/guides/policies.md). The pods find each other by DNS
# name. Only web may connect to db (port 5432) and to app (port 8080). The pods are placeholders for real
# servers.
#
# This example requires the MultiNetworkPolicy CRD and picot's DNS names: see "What you need" in that
# guide. A cluster administrator and the namespace's admin each apply a part of this file:
#   an administrator:           kubectl apply -f three-tiers.yaml -l owner=administrator
#   the admin of the namespace: kubectl apply -f three-tiers.yaml -l owner!=administrator
apiVersion: v1
kind: Namespace
metadata:
  name: tiers
  labels: {owner: administrator, pod-security.kubernetes.io/enforce: baseline}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: tiers, labels: {owner: administrator}}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: tiers}}
  prefixes: [10.22.0.0/24, "fd00:22::/64"]
  attachmentDefinitions: Generate
---
# In this Network, a pod accepts a connection only if another policy allows it. Replies are always
# allowed.
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: closed
  namespace: tiers
  labels: {part: policy}
  annotations: {k8s.v1.cni.cncf.io/policy-for: tiers}
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: app
  namespace: tiers
  labels: {part: policy}
  annotations: {k8s.v1.cni.cncf.io/policy-for: tiers}
spec:
  podSelector: {matchLabels: {app: app}}
  ingress:
  - from: [{podSelector: {matchLabels: {app: web}}}]
    ports: [{port: http}]
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: db
  namespace: tiers
  labels: {part: policy}
  annotations: {k8s.v1.cni.cncf.io/policy-for: tiers}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress] # there are no egress rules, so db cannot open connections
  ingress:
  - from: [{podSelector: {matchLabels: {app: web}}}]
    ports: [{port: 5432}]
---
# The pods also have the interface eth0, which picot does not filter. This NetworkPolicy blocks incoming
# connections on eth0, so add another one that allows the clients of web. The cluster's primary CNI
# plugin must enforce the NetworkPolicy, and some plugins do not.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed, namespace: tiers, labels: {part: policy}}
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
# With these annotations and without spec.selector, the name of a Service resolves to the pods' addresses
# in the Network.
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: tiers
  annotations: {picot.dev/network: tiers, picot.dev/selector: app=web}
spec: {clusterIP: None, ports: [{name: http, port: 8080}]}
---
apiVersion: v1
kind: Service
metadata:
  name: app
  namespace: tiers
  annotations: {picot.dev/network: tiers, picot.dev/selector: app=app}
spec: {clusterIP: None, ports: [{name: http, port: 8080}]}
---
apiVersion: v1
kind: Service
metadata:
  name: db
  namespace: tiers
  annotations: {picot.dev/network: tiers, picot.dev/selector: app=db}
spec: {clusterIP: None, ports: [{name: sql, port: 5432}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: tiers}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations:
        picot.dev/networks: tiers
        k8s.v1.cni.cncf.io/networks: tiers
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.35
        command: [sh, -c, "nc -ll -p 8080 -e hostname"]
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {tcpSocket: {port: http}, periodSeconds: 2}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: app, namespace: tiers}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata:
      labels: {app: app}
      annotations:
        picot.dev/networks: tiers
        k8s.v1.cni.cncf.io/networks: tiers
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: busybox:1.35
        command: [sh, -c, "nc -ll -p 8080 -e hostname"]
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {tcpSocket: {port: http}, periodSeconds: 2}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db, namespace: tiers}
spec:
  selector: {matchLabels: {app: db}}
  minReadySeconds: 5 # gives the new pod's address time to appear in DNS
  template:
    metadata:
      labels: {app: db}
      annotations:
        picot.dev/networks: tiers
        k8s.v1.cni.cncf.io/networks: tiers
    spec:
      terminationGracePeriodSeconds: 36
      containers:
      - name: db
        image: busybox:1.35
        command: [sh, -c, "nc -ll -p 22 -e hostname & nc -ll -p 5432 -e hostname"]
        ports: [{name: sql, containerPort: 5432}]
        readinessProbe: {tcpSocket: {port: sql}, periodSeconds: 2}
        # During a rollout, the old pod must keep running until its address has expired from DNS caches,
        # which usually takes 30 seconds.
        lifecycle: {preStop: {exec: {command: [sleep, "35"]}}}
