# Generated from deploy/helm/causeway by deploy/helm/generate.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: causeway-backup
  labels:
    app.kubernetes.io/name: causeway-backup
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels:
            app.kubernetes.io/name: causeway-backup
            causeway-client: "true"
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
            - name: backup
              image: "causeway:local"
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              # The job's name contains the scheduled minute. A retry replaces the file of the failed attempt.
              args: [backup, --node, "http://causeway:8000", --force, /backups/$(JOB).backup]
              env:
                - name: JOB
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.labels['batch.kubernetes.io/job-name']
                - name: CAUSEWAY_TOKEN_FILE
                  value: /etc/causeway-tokens/admin
              resources:
                requests:
                  cpu: 100m
                  memory: 64Mi
                limits:
                  memory: 256Mi
              volumeMounts:
                - name: backups
                  mountPath: /backups
                - name: tokens
                  mountPath: /etc/causeway-tokens
                  readOnly: true
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: causeway-backups
            - name: tokens
              secret:
                secretName: "causeway-tokens"
                defaultMode: 288 # 0440
                items:
                  - key: admin
                    path: admin
