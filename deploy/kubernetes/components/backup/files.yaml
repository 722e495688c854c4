# Generated from deploy/helm/causeway by deploy/helm/generate.
# A pod in which `kubectl exec` reaches the backups. It runs only on demand, because it ties their volume to its host.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: causeway-backups
  labels:
    app.kubernetes.io/name: causeway-backups
spec:
  replicas: 0
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: causeway-backups
  template:
    metadata:
      labels:
        app.kubernetes.io/name: causeway-backups
    spec:
      # Service links would set variables that begin with CAUSEWAY_.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 1
      containers:
        - name: backups
          image: "causeway:local"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # The image has no `sleep`. This command waits for input that never comes.
          args: [backup, --check, /dev/stdin]
          stdin: true
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              memory: 256Mi
          volumeMounts:
            - name: backups
              mountPath: /backups
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: causeway-backups
