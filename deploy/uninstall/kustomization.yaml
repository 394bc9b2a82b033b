# The base of the directories "uninstall" in ../overlays.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- uninstall.yaml
