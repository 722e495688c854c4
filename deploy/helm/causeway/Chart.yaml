apiVersion: v2
name: causeway
description: A replicated key-value store that stays writable in every partition
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.30.0-0"
