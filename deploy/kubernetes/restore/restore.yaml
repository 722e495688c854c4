# Generated from deploy/helm/causeway by deploy/helm/generate.
# This claim must have the same size and class as the claims of the StatefulSet.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-causeway-0
  labels:
    app.kubernetes.io/name: causeway
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: causeway-restore
  labels:
    app.kubernetes.io/name: causeway-restore
spec:
  # A missing or damaged file would fail again.
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: causeway-restore
    spec:
      restartPolicy: Never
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
      containers:
        - name: restore
          image: "causeway:local"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args:
            - restore
            - /backups/FILE.backup
            - --node-id
            - "0"
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
            limits:
              memory: 1Gi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: backups
              mountPath: /backups
              readOnly: true
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-causeway-0
        - name: backups
          persistentVolumeClaim:
            claimName: causeway-backups
            readOnly: true
