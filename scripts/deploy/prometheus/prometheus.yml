# Minimal Prometheus configuration for Naru. The alert rules and dashboards expect the job name `naru`.
global:
  scrape_interval: 15s
rule_files: [naru.rules.yml]
scrape_configs:
  - job_name: naru
    static_configs:
      - targets: ['localhost:7070']
    # If authentication is on, use an API key that has the `monitor` permission on the cluster:
    # authorization: {credentials_file: monitor.key}
