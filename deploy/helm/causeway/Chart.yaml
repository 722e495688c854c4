apiVersion: v2
name: causeway
description: A replicated key-value store that never refuses a write
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
