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
      - {targets: ['192.0.2.11:11080'], labels: {node: "192.0.2.11", product: 'shop'}}
      - {targets: ['192.0.2.12:11080'], labels: {node: "192.0.2.12", product: 'shop'}}
      - {targets: ['192.0.2.13:11080'], labels: {node: "192.0.2.13", product: 'shop'}}
  - job_name: codis-sentinel
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.11:9355'], labels: {node: "192.0.2.11", product: 'shop'}}
      - {targets: ['192.0.2.12:9355'], labels: {node: "192.0.2.12", product: 'shop'}}
      - {targets: ['192.0.2.13:9355'], labels: {node: "192.0.2.13", product: 'shop'}}
  - job_name: codis-dashboard
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.11:18080'], labels: {node: "192.0.2.11", product: 'shop'}}
      - {targets: ['192.0.2.12:18080'], labels: {node: "192.0.2.12", product: 'shop'}}
  - job_name: codis-fe
    basic_auth: {username: codis, password_file: 'shop-password'}
    static_configs:
      - {targets: ['192.0.2.11:18090'], labels: {node: "192.0.2.11", product: 'shop'}}
      - {targets: ['192.0.2.12:18090'], labels: {node: "192.0.2.12", product: 'shop'}}
