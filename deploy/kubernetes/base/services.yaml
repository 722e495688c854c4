# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: clients
spec:
  selector:
    app.kubernetes.io/name: causeway
  # A client stays with one node, so it sees its writes at once and can resume a watch.
  sessionAffinity: ClientIP
  ports:
    - name: clients
      port: 8000
      targetPort: clients
---
# Gives each node a name, such as causeway-0.causeway-nodes, for peers, Prometheus, and clients that need a specific node.
apiVersion: v1
kind: Service
metadata:
  name: causeway-nodes
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # Peers and operators must reach a node even when it is not ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: causeway
  ports:
    - name: peers
      port: 7000
      targetPort: peers
    - name: clients
      port: 8000
      targetPort: clients
