global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - streambus.rules.yml
scrape_configs:
  - job_name: streambus
    static_configs:
      - targets: ["node-0:9644", "node-1:9644", "node-2:9644"]
  # What applications send to the Collector. Their own names stay in the labels job and instance.
  - job_name: collector
    honor_labels: true
    static_configs:
      - targets: ["collector:8889"]
