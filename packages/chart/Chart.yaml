apiVersion: v2
name: verbatim
description: Gateways before a Kafka cluster, or a Job that mirrors or migrates it
type: application
version: 0.7.0
appVersion: 0.7.0
# The image has no shell, so the pause before a shutdown needs the hook `sleep`.
kubeVersion: ">=1.30.0-0"
