# Generated from deploy/helm/causeway by deploy/helm/generate.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
spec:
  replicas: 3
  serviceName: causeway-nodes
  selector:
    matchLabels:
      app.kubernetes.io/name: causeway
  # Nodes start independently, so all start at once after a power failure. Updates still replace one node at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 40
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: causeway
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
      # 40 s before the signal (preStop), 5 s to stop, and a margin.
      terminationGracePeriodSeconds: 50
      topologySpreadConstraints:
        # Nodes that share a host fail together. They share one only if there are fewer hosts than nodes.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: causeway
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: causeway
      containers:
        - name: causeway
          image: "causeway:local"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          envFrom:
            - configMapRef:
                name: causeway
          env:
            - name: CAUSEWAY_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: OTEL_SERVICE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: clients
              containerPort: 8000
            - name: peers
              containerPort: 7000
          # A start takes under a second, but converting a large data directory to a new format may take minutes.
          startupProbe:
            httpGet:
              path: /livez
              port: clients
              scheme: HTTP
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Detects a hung process. It waits three minutes, because a flood of connections can also delay the response, and a
          # restart would not end the flood.
          livenessProbe:
            httpGet:
              path: /livez
              port: clients
              scheme: HTTP
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 18
          # A node is ready when it has the writes that it missed. A partitioned node stays ready and accepts writes.
          readinessProbe:
            httpGet:
              path: /readyz/strict?stand_in=1
              port: clients
              scheme: HTTP
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            # New connections go to other nodes before this one stops taking them.
            # Before Kubernetes 1.34, this wait also stands in for minReadySeconds.
            preStop:
              sleep:
                seconds: 40
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: secret
              mountPath: /etc/causeway
              readOnly: true
            - name: tokens
              mountPath: /etc/causeway-tokens
              readOnly: true
      volumes:
        - name: secret
          secret:
            secretName: "causeway-secret"
            defaultMode: 288 # 0440
            items:
              - key: secret
                path: secret
        - name: tokens
          secret:
            secretName: "causeway-tokens"
            defaultMode: 288 # 0440
            items:
              - key: tokens
                path: tokens
              - key: admin
                path: admin
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
