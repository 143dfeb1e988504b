apiVersion: v2
name: handfast
description: A transactional message queue and two-phase-commit coordinator
type: application
version: 0.1.3
appVersion: 0.1.3
kubeVersion: ">=1.27.0-0"
