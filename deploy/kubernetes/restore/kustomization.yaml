# Creates the volume of node 0 from a backup, for ../restore-backup. Set the same image as in your overlay, and the same size and class
# for the volume.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - restore.yaml
