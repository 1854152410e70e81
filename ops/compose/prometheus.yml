global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - streambus.rules.yml
scrape_configs:
  - job_name: streambus
    static_configs:
      - targets: ["node-0:9644", "node-1:9644", "node-2:9644"]
