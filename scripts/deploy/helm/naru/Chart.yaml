apiVersion: v2
name: naru
description: A distributed message queue and event log that speaks HTTP and WebSocket
type: application
version: 0.9.0
appVersion: 0.9.0
# The preStop hook uses the sleep action, because the image has no shell.
kubeVersion: '>=1.30.0-0'
