image:
  # Required. Push the image to your own registry first.
  repository: ''
  # Defaults to the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
  pullSecrets: []

replicas: 3
port: 7070
# Use '::' in a cluster with IPv6 pod addresses.
listenAddress: 0.0.0.0

# The Service for clients.
service:
  # Defaults to ClusterIP.
  type: ''
  annotations: {}

# An existing Secret with the keys `cluster-secret` and `admin-key`. All its keys are mounted in /etc/naru/secrets.
secretName: naru

tls:
  # An existing Secret with the keys `tls.crt`, `tls.key` and `ca.crt`. If this is empty, the brokers serve plain HTTP.
  secretName: ''

kafka:
  # Accepts Kafka clients from inside the Kubernetes cluster. It needs `tls.secretName` or `plaintext`.
  enabled: false
  port: 9092
  # Lets API keys and records travel unencrypted.
  plaintext: false

storage:
  size: 20Gi
  # Defaults to the cluster's default storage class.
  className: ''

# There is no CPU limit, because throttling delays heartbeats.
resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 2Gi

# `required` never puts two brokers on one node. `preferred` allows it if there are too few nodes.
antiAffinity: required
nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}

# How long a stopping broker keeps serving, so that the Service and load balancers can stop routing to it.
# Defaults to 5000, or to 9000 with `--trusted-proxies` or `--config`.
stopNoticeMs: null
# Sets `--drain-ms`. With 65000, a stop interrupts no wait for a key or a job result.
drainMs: null
# Must exceed `stopNoticeMs` plus `drainMs` by at least 15 seconds.
terminationGracePeriodSeconds: 180

# Lets `helm upgrade` proceed even if it could stop a ready pod while another pod is not ready.
allowUnreadyUpgrade: false
# Creates an admission policy that pauses every rollout while a pod is not ready. Requires cluster-wide permissions.
rolloutPolicy: false

# Host names for the console in addition to those of the services, such as the name of an ingress.
hosts: []
# More flags and environment variables for `naru serve`.
extraArgs: []
extraEnv: []
# More volumes of the pod, and their mounts in the broker's container.
extraVolumes: []
extraVolumeMounts: []

serviceAccountName: ''

serviceMonitor:
  # Requires the Prometheus Operator, and an API key with the `monitor` permission as `monitor-key` in `secretName`.
  enabled: false
  interval: 15s
  labels: {}
