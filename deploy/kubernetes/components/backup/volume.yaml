# Generated from deploy/helm/causeway by deploy/helm/generate.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: causeway-backups
  labels:
    app.kubernetes.io/name: causeway-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
