# Prometheus for compose.yaml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: mq
    static_configs:
      - targets: ["mq1:9652", "mq2:9652", "mq3:9652"]
