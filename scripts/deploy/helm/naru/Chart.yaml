apiVersion: v2
name: naru
description: A distributed message queue and event log that speaks HTTP and WebSocket
type: application
version: 0.12.0
appVersion: 0.12.0
# The rollout policy needs this version.
kubeVersion: '>=1.30.0-0'
