# Three nodes. Use this base through your own overlay; see ../overlays/example and ../README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - statefulset.yaml
  - services.yaml
  - networkpolicy.yaml
  - poddisruptionbudget.yaml

# The settings of all nodes (docs/configuration.md). The ConfigMap's name contains a hash of its content, so a change restarts the
# nodes, one after the other.
configMapGenerator:
  - name: causeway
    literals:
      - CAUSEWAY_CLUSTER=causeway
      # One entry for each replica of the StatefulSet.
      - CAUSEWAY_PEERS=0=http://causeway-0.causeway-nodes:7000,1=http://causeway-1.causeway-nodes:7000,2=http://causeway-2.causeway-nodes:7000
      - CAUSEWAY_LISTEN=0.0.0.0:8000
      # A pod has only one network, so networkpolicy.yaml and the secret protect this port.
      - CAUSEWAY_PEER_LISTEN=0.0.0.0:7000
      # Allows causeway.NAMESPACE, causeway-0.causeway-nodes and causeway-0.causeway-nodes.NAMESPACE. Adapt it to your namespace.
      - CAUSEWAY_HOSTS=.causeway,.causeway-nodes
      - CAUSEWAY_SECRET_FILE=/etc/causeway/secret
      - CAUSEWAY_LOG_FORMAT=json
