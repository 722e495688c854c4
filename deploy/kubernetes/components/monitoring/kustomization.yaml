# Lets the Prometheus operator scrape the nodes. The operator must be installed.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

resources:
  - servicemonitor.yaml
  - networkpolicy.yaml
