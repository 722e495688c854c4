# An example of what an overlay sets: the namespace, the image, storage, memory, traces, backups, metrics.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

namespace: causeway

resources:
  - namespace.yaml
  - ../../base
  - traces.yaml

components:
  - ../../components/three-hosts
  - ../../components/backup
  # If the Prometheus operator is installed:
  # - ../../components/monitoring

images:
  - name: causeway
    newName: registry.example.org/causeway
    newTag: 0.9.0

configMapGenerator:
  - name: causeway
    behavior: merge
    literals:
      - CAUSEWAY_CACHE_BYTES=1Gi
      - CAUSEWAY_RESOLVE=newest
      - OTEL_EXPORTER_OTLP_ENDPOINT=http://collector.tracing:4317

patches:
  - path: statefulset.yaml
