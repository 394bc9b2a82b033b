{{- if .Values.agent.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: picot-controller
  namespace: {{ .Release.Namespace }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {app.kubernetes.io/name: picot-controller}
  strategy:
    rollingUpdate: {{ include "picot.replicaUpdate" . }}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-controller}
      {{- include "picot.settingsAnnotation" . | nindent 6 }}
    spec:
      serviceAccountName: picot-controller
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 6 }}
      {{- end }}
      # The agents of a new cluster wait for the controller, so it must start without any CNI plugin. It needs no port,
      # so several replicas can share a node.
      hostNetwork: true
      priorityClassName: picot-non-preempting
      nodeSelector: {{- toYaml .Values.controller.nodeSelector | nindent 8 }}
      # Unlike an agent, a replica must leave a node that is drained or dead, so it does not tolerate every taint.
      tolerations:
      - {key: picot.dev/agent-not-ready, operator: Exists}
      - {{ include "picot.newNodeToleration" . }}
      - {{ include "picot.notReadyToleration" . }}
      - {key: node.kubernetes.io/network-unavailable, operator: Exists}
      # Without this, the scheduler and the kubelet refuse a pod that requests nothing on a node that is short of memory.
      - {key: node.kubernetes.io/memory-pressure, operator: Exists, effect: NoSchedule}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node-role.kubernetes.io/master, operator: Exists}
      - {key: CriticalAddonsOnly, operator: Exists}
      # Both replicas can be on one node, for example after a drain. If that node dies, do not wait the default 5 minutes.
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      {{- with .Values.controller.tolerations }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      # The replicas of one version share a node only if the cluster has no other usable node.
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels: {app.kubernetes.io/name: picot-controller}
        matchLabelKeys: [pod-template-hash]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              {{- include "picot.supportedNodes" . | nindent 14 }}
          # Root on a replica's node can read the controller's token, so prefer the nodes that are trusted anyway.
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference:
              matchExpressions:
              - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: controller
        {{- include "picot.image" . | nindent 8 }}
        command: [/picot-controller]
        # The socket for the probe is in the pod's /dev/shm, because an emptyDir would make kubectl drain refuse.
        args:
        - --run-dir=/dev/shm
        - --node-name=$(NODE_NAME)
        - --in-cluster
        - --config=/etc/picot/agent.yaml
        {{- if not (and .Values.controller.replacePods .Values.cni.enabled) }}
        - --replace-pods=false
        {{- end }}
        {{- if or .Values.metrics.enabled .Values.metrics.podMonitor }}
        - --metrics-addr=:9417
        {{- end }}
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL]}
        readinessProbe:
          exec: {command: [/picot-probe, controller]}
          periodSeconds: 10
          timeoutSeconds: 15
        terminationMessagePolicy: FallbackToLogsOnError
        resources: {{- toYaml .Values.controller.resources | nindent 10 }}
        volumeMounts:
        - {name: config, mountPath: /etc/picot, readOnly: true}
      volumes:
      {{- include "picot.settingsVolume" . | nindent 6 }}
{{- end }}
