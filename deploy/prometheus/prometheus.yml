# Prometheus configuration for a cluster of three nodes. Scrape all of them.
# Metrics of the cluster (jobs, runs, queues, locks) are the same on every node. Rules take the maximum,
# `max by (job) (…)`, so they work while at least one node responds. Metrics of a node (its log, clock and HTTP) differ.
# Scraping needs no quorum.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: peercron # one per cluster: the rules distinguish clusters by this name
    metrics_path: /metrics
    static_configs:
      - targets: [a.example:8400, b.example:8400, c.example:8400]
    # Put the output of `peercron token create prometheus --scope metrics` into this file:
    authorization: {credentials_file: /etc/prometheus/peercron-token}
    # `peercron authority > /etc/prometheus/peercron-ca.pem` writes the file; write it again when the secret changes. Each
    # target must be a node's host in --peers, or a name from --tls-name. Remove both lines for a cluster without TLS.
    scheme: https
    tls_config: {ca_file: /etc/prometheus/peercron-ca.pem}
