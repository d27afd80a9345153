apis:
  naru:
    root: openapi.json
extends:
  - recommended-strict
rules:
  # Health probes and list operations take no input that could cause a 4xx response.
  operation-4xx-response: off
  # The example server is the local address that `naru serve` prints.
  no-server-example.com: off
