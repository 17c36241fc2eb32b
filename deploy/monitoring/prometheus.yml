# Scrapes the nodes of deploy/quickstart or compose.yaml. For another cluster, change the targets.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # The alert rules expect this job name.
  - job_name: aerodb
    # List every node, never a load balancer: a node reports only its own metrics.
    static_configs:
      - targets: ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]
    # For nodes with HTTPS, copy the cluster's CA certificate next to this file and add:
    # scheme: https
    # tls_config: { ca_file: ca.crt }
