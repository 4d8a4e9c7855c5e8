# Written by `codis-admin init`, which replaces this file. The other files belong beside it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - codis.rules.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ['127.0.0.1:9093']

scrape_configs:
  - job_name: codis-proxy
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.1:11080'], labels: {node: "192.0.2.1", product: 'shop'}}
      - {targets: ['192.0.2.2:11080'], labels: {node: "192.0.2.2", product: 'shop'}}
      - {targets: ['192.0.2.3:11080'], labels: {node: "192.0.2.3", product: 'shop'}}
  - job_name: codis-sentinel
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.1:9355'], labels: {node: "192.0.2.1", product: 'shop'}}
      - {targets: ['192.0.2.2:9355'], labels: {node: "192.0.2.2", product: 'shop'}}
      - {targets: ['192.0.2.3:9355'], labels: {node: "192.0.2.3", product: 'shop'}}
  - job_name: codis-dashboard
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.1:18080'], labels: {node: "192.0.2.1", product: 'shop'}}
      - {targets: ['192.0.2.2:18080'], labels: {node: "192.0.2.2", product: 'shop'}}
  - job_name: codis-fe
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.1:18090'], labels: {node: "192.0.2.1", product: 'shop'}}
      - {targets: ['192.0.2.2:18090'], labels: {node: "192.0.2.2", product: 'shop'}}
