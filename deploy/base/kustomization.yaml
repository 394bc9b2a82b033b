# Everything but what differs between clusters; apply one of ../overlays.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../crd
- ../rbac
- users.yaml
- config.yaml
- controller.yaml
- daemonset.yaml
- uninstall-warning.yaml
