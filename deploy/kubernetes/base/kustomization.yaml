# Three nodes. Use this base through your own overlay; see ../overlays/example and ../README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - statefulset.yaml
  - services.yaml
  - networkpolicy.yaml
  - poddisruptionbudget.yaml

# The settings of all nodes (docs/operating/configuration.md). The ConfigMap's name contains a hash of its content, so a change restarts the
# nodes, one after the other.
configMapGenerator:
  - name: causeway
    envs: [settings.env]
