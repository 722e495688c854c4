# Generated from deploy/helm/causeway by deploy/helm/generate.
# For HTTP clients: any node that is ready. It has no Redis port, because two connections of one client could reach different nodes.
apiVersion: v1
kind: Service
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: clients
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: causeway
  # A client stays with one node, so it sees its writes at once and can resume a watch.
  sessionAffinity: ClientIP
  ports:
    - name: clients
      port: 8000
      targetPort: clients
---
# The StatefulSet's own service. Prometheus finds all nodes through it, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: causeway-nodes
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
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
---
# Node 0, ready or not. The address outlives the pod, so no DNS cache hides a new pod from its peers.
apiVersion: v1
kind: Service
metadata:
  name: causeway-0
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: node
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: causeway-0
  ports:
    - name: peers
      port: 7000
      targetPort: peers
    - name: clients
      port: 8000
      targetPort: clients
---
# Node 1, ready or not. The address outlives the pod, so no DNS cache hides a new pod from its peers.
apiVersion: v1
kind: Service
metadata:
  name: causeway-1
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: node
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: causeway-1
  ports:
    - name: peers
      port: 7000
      targetPort: peers
    - name: clients
      port: 8000
      targetPort: clients
---
# Node 2, ready or not. The address outlives the pod, so no DNS cache hides a new pod from its peers.
apiVersion: v1
kind: Service
metadata:
  name: causeway-2
  labels:
    app.kubernetes.io/name: causeway
    app.kubernetes.io/component: node
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: causeway-2
  ports:
    - name: peers
      port: 7000
      targetPort: peers
    - name: clients
      port: 8000
      targetPort: clients
