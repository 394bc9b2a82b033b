# Makes templates/picot.yaml of the plain overlay: `make generate`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../overlays/plain
images:
- name: picot.dev/picot
  newName: "{{ .Values.image.repository }}"
  newTag: "{{ .Values.image.tag }}"
patches:
- target: {kind: ConfigMap, name: picot}
  patch: |
    - {op: replace, path: /data/uplink, value: "{{ .Values.uplink }}"}
    - {op: replace, path: /data/locatorPool, value: "{{ .Values.locatorPool }}"}
    - {op: replace, path: /data/agent.yaml, value: "{{ toYaml .Values.settings | indent 4 | trim }}\n"}
- target: {kind: DaemonSet, name: picot-agent}
  patch: |
    - {op: replace, path: /spec/template/spec/initContainers/0/args/4, value: "--chain={{ not .Values.multus }}"}
    - {op: replace, path: /spec/template/spec/containers/0/resources/requests/cpu, value: "{{ .Values.cpu }}"}
    - {op: replace, path: /spec/template/spec/containers/0/resources/requests/memory, value: "{{ .Values.memory }}"}
