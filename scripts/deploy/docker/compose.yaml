# Three brokers that require API keys. docs/deployment/docker.md shows how to create the secrets and start them.
name: naru

x-broker: &broker
  image: ${NARU_IMAGE:-naru:local}
  pull_policy: never
  command:
    - serve
    - --node-id=hostname
    - --seeds=naru-0:7070,naru-1:7070,naru-2:7070
    - --cluster-secret-file=/run/secrets/cluster-secret
    - --admin-key-file=/run/secrets/admin-key
  environment:
    # For commands that are run with `docker compose exec`.
    NARU_KEY_FILE: /run/secrets/admin-key
  secrets: [cluster-secret, admin-key]
  user: '65532:65532'
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  ulimits:
    nofile: 65536
  healthcheck:
    test: [CMD, naru, ready, --in-sync, --server, 'http://127.0.0.1:7070']
    interval: 5s
    timeout: 5s
    retries: 3
    # Recovery after a power loss can take minutes.
    start_period: 30m
  restart: unless-stopped
  stop_grace_period: 3m

services:
  naru-0:
    <<: *broker
    hostname: naru-0
    ports: ['127.0.0.1:7070:7070']
    volumes: ['naru-0:/var/lib/naru']
  naru-1:
    <<: *broker
    hostname: naru-1
    ports: ['127.0.0.1:7071:7070']
    volumes: ['naru-1:/var/lib/naru']
  naru-2:
    <<: *broker
    hostname: naru-2
    ports: ['127.0.0.1:7072:7070']
    volumes: ['naru-2:/var/lib/naru']

volumes:
  naru-0:
  naru-1:
  naru-2:

secrets:
  cluster-secret:
    file: secrets/cluster-secret
  admin-key:
    file: secrets/admin-key
