apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- agent.yaml
- cni.yaml
- controller.yaml
- policy.yaml
- priority.yaml
