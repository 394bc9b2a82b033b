{{- /*
The Deployment that runs "picot-controller COMMAND", its right to its Lease, and the binding of its ClusterRole. All are
named picot-COMMAND. The argument has the chart's context (chart), the command, and the container's resources.
*/}}
{{- define "picot.optionalController" -}}
{{- $name := print "picot-" .command }}
{{- with .chart -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ $name }}]
  verbs: [get, update]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  strategy:
    rollingUpdate: {{ include "picot.replicaUpdate" . }}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}}
    spec:
      serviceAccountName: {{ $name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 6 }}
      {{- end }}
      priorityClassName: picot-non-preempting
      nodeSelector: {{- toYaml .Values.controller.nodeSelector | nindent 8 }}
      tolerations:
      - {{ include "picot.newNodeToleration" . }}
      - {key: node.kubernetes.io/memory-pressure, operator: Exists, effect: NoSchedule}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node-role.kubernetes.io/master, operator: Exists}
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      {{- with .Values.controller.tolerations }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels: {app.kubernetes.io/name: {{ $name }}}
        matchLabelKeys: [pod-template-hash]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              {{- include "picot.supportedNodes" . | nindent 14 }}
          # Root on a replica's node can read its token, so prefer the nodes that are trusted anyway.
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference:
              matchExpressions:
              - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: {{ $.command }}
        {{- include "picot.image" . | nindent 8 }}
        command: [/picot-controller]
        args: [{{ $.command }}, --run-dir=/dev/shm, --node-name=$(NODE_NAME), --in-cluster]
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          runAsNonRoot: true
          {{- if not (include "picot.openshift" .) }}
          runAsUser: 65532
          runAsGroup: 65532
          {{- end }}
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL]}
        readinessProbe:
          exec: {command: [/picot-probe, controller]}
          periodSeconds: 10
          timeoutSeconds: 15
        terminationMessagePolicy: FallbackToLogsOnError
        resources: {{- toYaml $.resources | nindent 10 }}
{{- end }}
{{- end }}
