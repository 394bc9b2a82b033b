{{- if include "picot.natEnabled" . }}
{{- $nat := include "picot.nat" . | fromJson }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: router
  namespace: picot-nat
automountServiceAccountToken: false
{{- if include "picot.openshift" . }}
---
# Only the SecurityContextConstraints "privileged" admit NET_ADMIN. No container runs privileged.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: router
  namespace: picot-nat
rules:
- apiGroups: [security.openshift.io]
  resources: [securitycontextconstraints]
  resourceNames: [privileged]
  verbs: [use]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: router
  namespace: picot-nat
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: router
subjects:
- kind: ServiceAccount
  name: router
  namespace: picot-nat
{{- end }}
---
# A terminating pod counts until its grace period ends. So each Network has room for two routers and one replacement.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: routers
  namespace: picot-nat
spec:
  hard:
    count/replicasets.apps: {{ include "picot.count" $nat.maxNetworks }}
    pods: {{ include "picot.count" (mul 3 $nat.maxNetworks) }}
---
# The routers filter by themselves (k8s/destinations). This policy is a second barrier, which sees a packet after
# kube-proxy has translated its destination. It leaves ingress open for the kubelet's probe.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: routers
  namespace: picot-nat
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: picot-nat-router}
  policyTypes: [Egress]
  egress:
  # A name server may have any address, such as the link-local one of NodeLocal DNSCache.
  - ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
  - to:
    # The pods behind the DNS Service may listen on another port.
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: kube-system}
      podSelector:
        matchLabels: {k8s-app: kube-dns}
    {{- if include "picot.openshift" . }}
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: openshift-dns}
    {{- end }}
    - ipBlock:
        cidr: 0.0.0.0/0
        except: [0.0.0.0/8, 127.0.0.0/8, 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10, 168.63.129.16/32,
          169.254.0.0/16, 192.0.0.0/24, 198.18.0.0/15, 224.0.0.0/3]
    {{- if $nat.ipv6 }}
    - ipBlock: {cidr: "2000::/3"}
    {{- end }}
    {{- range $nat.allow }}
    - ipBlock: {cidr: {{ quote . }}}
    {{- end }}
    {{- if $nat.allow }}
    # An allowed address may be that of a Service, whose pods no ipBlock can name.
    - namespaceSelector: {}
    {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: destinations
  namespace: picot-nat
data:
  allow: {{ join " " $nat.allow | quote }}
  deny: {{ join " " $nat.deny | quote }}
  ipv6: {{ quote $nat.ipv6 }}
---
# picot-nat writes the cluster's public addresses here. An upgrade keeps them, because this object has no data.
apiVersion: v1
kind: ConfigMap
metadata:
  name: cluster-addresses
  namespace: picot-nat
---
# picot-nat copies this pod into the ReplicaSet of each Network. The policy picot-nat-routers must accept it.
apiVersion: v1
kind: PodTemplate
metadata:
  name: router
  namespace: picot-nat
template:
  spec:
    serviceAccountName: router
    automountServiceAccountToken: false
    {{- with .Values.imagePullSecrets }}
    imagePullSecrets: {{- toYaml . | nindent 4 }}
    {{- end }}
    priorityClassName: picot-non-preempting
    # The agents' DaemonSets together cover exactly these nodes.
    nodeSelector: {{- toYaml .Values.nodeSelector | nindent 6 }}
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
          - matchExpressions:
            {{- include "picot.supportedNodes" . | nindent 12 }}
    tolerations: {{- include "picot.routerTolerations" . | fromJsonArray | toYaml | nindent 4 }}
    # A Network's routers share a node only if no other is usable, so that a drain finishes with two nodes too.
    topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor
      labelSelector:
        matchLabels: {app.kubernetes.io/name: picot-nat-router}
      matchLabelKeys: [nat.picot.dev/network]
    containers:
    - name: router
      {{- include "picot.image" . | nindent 6 }}
      args: [router, --config=/config]
      # The probe succeeds while the router is able to take over.
      readinessProbe: {tcpSocket: {port: 9417}, periodSeconds: 2}
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests: {cpu: 10m, memory: 32Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        seccompProfile: {type: RuntimeDefault}
        capabilities: {drop: [ALL], add: [NET_ADMIN]}
      volumeMounts:
      - {name: config, mountPath: /config, readOnly: true}
    volumes:
    - name: config
      projected:
        sources:
        - configMap: {name: cluster-addresses}
        - configMap: {name: destinations}
{{- end }}
