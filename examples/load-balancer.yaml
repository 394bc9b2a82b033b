# A load balancer for the pods and VMs of a Network (docs/guides/load-balancer.md). Two HAProxy pods join
# the Network, and discover the servers through picot's DNS names. Clients reach HAProxy through an
# ordinary Service.
#
# This example requires the Helm value names.enabled=true. Only the first two objects must be created by
# an administrator.
apiVersion: v1
kind: Namespace
metadata:
  name: site
  labels: {pod-security.kubernetes.io/enforce: baseline}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: site}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: site}}
  prefixes: [10.23.0.0/24]
  attachmentDefinitions: Generate
---
# These pods represent your servers. Each pod responds with its own name.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: site}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations:
        picot.dev/networks: site
        k8s.v1.cni.cncf.io/networks: site
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: web
        image: busybox:1.35
        command: [sh, -c, "hostname >/tmp/index.html; exec httpd -f -v -p 8080 -h /tmp"]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}
---
# The name web.site.svc.cluster.local resolves to the addresses that the ready servers have in the
# Network.
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: site
  annotations: {picot.dev/network: site, picot.dev/selector: app=web}
spec: {clusterIP: None, ports: [{name: http, port: 8080}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: balancer, namespace: site}
data:
  haproxy.cfg: |
    global
      maxconn 4000
    resolvers cluster
      parse-resolv-conf
      accepted_payload_size 8192
    listen web
      bind :8080
      balance roundrobin
      timeout connect 2s
      timeout client 5m
      timeout server 5m
      # If a server has just left, try another one.
      option redispatch 1
      # Up to 16 servers. HAProxy needs the full name, with the cluster's domain.
      server-template web 16 web.site.svc.cluster.local:8080 check resolvers cluster resolve-prefer ipv4 init-addr none
---
# On OpenShift, this service account requires a security context constraint (docs/guides/platforms.md#openshift).
apiVersion: v1
kind: ServiceAccount
metadata: {name: balancer, namespace: site}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer, namespace: site, labels: {app: balancer}}
spec:
  replicas: 2
  minReadySeconds: 5 # gives HAProxy time to discover the servers
  selector: {matchLabels: {app: balancer}}
  template:
    metadata:
      labels: {app: balancer}
      annotations:
        picot.dev/networks: site
        k8s.v1.cni.cncf.io/networks: site
    spec:
      serviceAccountName: balancer
      automountServiceAccountToken: false
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: balancer}}
      containers:
      - name: haproxy
        image: haproxy:3.2
        command: [haproxy, -W, -db, -f, /config/haproxy.cfg]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}
        resources: {requests: {cpu: 10m, memory: 64Mi}}
        volumeMounts: [{name: config, mountPath: /config}]
        securityContext:
          runAsUser: 99
          runAsNonRoot: true
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL]}
      volumes: [{name: config, configMap: {name: balancer}}]
---
# Your cloud provider, or a program such as MetalLB, assigns the external address of this Service.
apiVersion: v1
kind: Service
metadata: {name: balancer, namespace: site}
spec:
  type: LoadBalancer
  selector: {app: balancer}
  ports: [{name: http, port: 80, targetPort: 8080}]
