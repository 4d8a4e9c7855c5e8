# Prometheus 2.42 or newer, for a product on six hosts. Put codis.rules.yml beside this file. An
# existing Prometheus needs the four jobs and the line below rule_files.

global:
  # Alerts wait for a minute or more, so four scrapes have to agree.
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - codis.rules.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ['127.0.0.1:9093']

# A job is named like the service, `node` is the name of the host, `product` the product_name of the
# dashboards; add the targets of other products to the same jobs. Redis servers need no job: the leading
# dashboard polls them and exports their metrics.
scrape_configs:
  - job_name: codis-proxy
    # With admin_auth each of the four jobs needs its password; any user name will do.
    # basic_auth: {username: codis, password_file: /etc/prometheus/codis-admin-auth}
    static_configs:
      - {targets: ['10.0.10.23:11080'], labels: {node: codis04, product: codis-demo}}
      - {targets: ['10.0.10.24:11080'], labels: {node: codis05, product: codis-demo}}

  - job_name: codis-sentinel
    # basic_auth: {username: codis, password_file: /etc/prometheus/codis-admin-auth}
    # The port is `sentinel metrics-port` in sentinel.conf.
    static_configs:
      - {targets: ['10.0.10.23:9355'], labels: {node: codis04, product: codis-demo}}
      - {targets: ['10.0.10.24:9355'], labels: {node: codis05, product: codis-demo}}
      - {targets: ['10.0.10.25:9355'], labels: {node: codis06, product: codis-demo}}

  - job_name: codis-dashboard
    # basic_auth: {username: codis, password_file: /etc/prometheus/codis-admin-auth}
    static_configs:
      - {targets: ['10.0.10.24:18080'], labels: {node: codis05, product: codis-demo}}
      - {targets: ['10.0.10.25:18080'], labels: {node: codis06, product: codis-demo}}

  - job_name: codis-fe
    # basic_auth: {username: codis, password_file: /etc/prometheus/codis-admin-auth}
    static_configs:
      - {targets: ['10.0.10.25:18090'], labels: {node: codis06, product: codis-demo}}

  # With the backup timer of the playbooks:
  # - job_name: codis-backup-metrics
  #   static_configs:
  #     - {targets: ['10.0.10.25:9356'], labels: {node: codis06, product: codis-demo}}
