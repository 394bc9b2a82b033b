{{- if .Values.gateway.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-gateway
  namespace: {{ .Release.Namespace }}
---
# The objects that the OVN gateway reads; it writes none.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-gateway
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
- apiGroups: [k8s.ovn.org]
  resources: [uplinkstates, userdefinednetworks, clusteruserdefinednetworks]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-gateway
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-gateway
subjects:
- kind: ServiceAccount
  name: picot-gateway
  namespace: {{ .Release.Namespace }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: picot-gateway
  namespace: {{ .Release.Namespace }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: picot-gateway}
  updateStrategy:
    # With a surge, the old gateway sees that a new one waits, and leaves its flows and bindings in place.
    type: RollingUpdate
    {{- $nodes := .Values.upgrade.nodesAtOnce | default (ternary "10%" 1 .Values.upgrade.surge) }}
    rollingUpdate: {{ include "picot.rollingUpdate" (dict "surge" .Values.upgrade.surge "pods" $nodes) }}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-gateway}
    spec:
      serviceAccountName: picot-gateway
      hostNetwork: true # the pod network depends on the bridges that the gateway manages
      {{- with include "picot.gate" . }}
      priorityClassName: system-node-critical
      {{- trim . | nindent 6 }}
      {{- else }}
      priorityClassName: picot-non-preempting
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- include "picot.hostAccess" . | nindent 6 }}
      nodeSelector: {{- toYaml .Values.gateway.nodeSelector | nindent 8 }}
      tolerations:
      {{- include "picot.withNewNodeToleration" .Values.gateway.tolerations | nindent 6 }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              {{- include "picot.supportedNodes" . | nindent 14 }}
      # A gateway without a successor removes its static bindings before it ends.
      terminationGracePeriodSeconds: 90
      containers:
      - name: gateway
        {{- include "picot.image" . | nindent 8 }}
        command: [/picot-gateway]
        args:
        - --in-cluster
        - --node-name=$(NODE_NAME)
        {{- range .Values.gateway.args }}
        - {{ quote . }}
        {{- end }}
        {{- if or .Values.metrics.enabled .Values.metrics.podMonitor }}
        - --metrics-addr=:9416
        {{- end }}
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities:
            drop: [ALL]
            add: [DAC_OVERRIDE] # the sockets may belong to the user openvswitch
        # A new gateway that waits for the old one to end is ready once it reaches the databases.
        readinessProbe:
          exec: {command: [/picot-probe, gateway]}
          periodSeconds: 20
          timeoutSeconds: 15
          failureThreshold: 2
        terminationMessagePolicy: FallbackToLogsOnError
        resources: {{- toYaml .Values.gateway.resources | nindent 10 }}
        volumeMounts:
        - {name: run, mountPath: /run/picot/gateway}
        - {name: openvswitch, mountPath: /var/run/openvswitch}
        - {name: ovn, mountPath: /var/run/ovn}
        - {name: ovn-ic, mountPath: /var/run/ovn-ic}
      volumes:
      - name: run # the gateway's lock and control socket, without the agent's sockets
        hostPath: {path: /run/picot/gateway, type: DirectoryOrCreate}
      - name: openvswitch # the pod waits until Open vSwitch has created this directory
        hostPath: {path: /run/openvswitch, type: Directory}
      - name: ovn # the databases are in this directory or in the next
        hostPath: {path: /run/ovn, type: DirectoryOrCreate}
      - name: ovn-ic
        hostPath: {path: /run/ovn-ic, type: DirectoryOrCreate}
{{- else if not .Values.agent.enabled }}
{{- fail "agent.enabled and gateway.enabled are both false: enable one, or run helm uninstall" }}
{{- end }}
