apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: causeway
spec:
  template:
    spec:
      topologySpreadConstraints:
        # These two keys select the constraint of the base to patch.
        - topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          minDomains: 3
