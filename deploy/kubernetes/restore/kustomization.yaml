# Creates the volume of node 0 from a backup; see ../README.md. Set the file name in restore.yaml. In this file, set the same
# namespace and image as in your overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - restore.yaml
