# On k3s, apply this instead of uninstall.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../../uninstall
components:
- ../nodes
