# Writes a backup to a separate volume every night. ../../restore-backup restores a backup.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

resources:
  - cronjob.yaml
  - volume.yaml
  - files.yaml
