# A trial on one host, without passwords: docs/containers.md.
name: codis

x-common: &common
  image: codis-ha:0.7.0
  pull_policy: never
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-sentinel: &sentinel
  <<: *common
  command: [codis-sentinel, /etc/codis/sentinel.conf, --state-dir, /data]
  healthcheck:
    test: [CMD, redis-cli, -e, -p, "26379", ping]
    interval: 2s

# Each server's host name is its name in the product, so a new volume can take that name at once.
x-server: &server
  <<: *common
  command: [codis-server-start, /etc/codis/server.conf, --state-dir, /data]
  environment:
    CODIS_SENTINELS: sentinel-1:26379,sentinel-2:26379,sentinel-3:26379
  healthcheck:
    test: [CMD, codis-server-start, --ready, /etc/codis/server.conf, --state-dir, /data]
    interval: 2s
    # A load, a full sync and the first append-only file take about ten minutes for 10 GB.
    start_period: 30m
  pre_stop:
    - command: [codis-server-start, --hand-over, /etc/codis/server.conf, --state-dir, /data]
  stop_grace_period: 10m

x-proxy: &proxy
  <<: *common
  command: [codis-proxy, --config=/etc/codis/proxy.toml, "--dashboard=dashboard:18080"]
  configs: [{source: proxy, target: /etc/codis/proxy.toml}]
  healthcheck:
    test: [CMD, redis-cli, -e, -p, "19000", exists, health]
    interval: 2s
    start_period: 1m

services:
  sentinel-1: {<<: *sentinel, hostname: sentinel-1, volumes: ["sentinel-1:/data"]}
  sentinel-2: {<<: *sentinel, hostname: sentinel-2, volumes: ["sentinel-2:/data"]}
  sentinel-3: {<<: *sentinel, hostname: sentinel-3, volumes: ["sentinel-3:/data"]}

  server-1a: {<<: *server, hostname: server-1a, volumes: ["server-1a:/data"]}
  server-1b: {<<: *server, hostname: server-1b, volumes: ["server-1b:/data"]}
  server-2a: {<<: *server, hostname: server-2a, volumes: ["server-2a:/data"]}
  server-2b: {<<: *server, hostname: server-2b, volumes: ["server-2b:/data"]}

  proxy-1:
    <<: *proxy
    hostname: proxy-1
    ports: ["127.0.0.1:19000:19000"]
    volumes: ["proxy-1:/data"]
  proxy-2:
    <<: *proxy
    hostname: proxy-2
    ports: ["127.0.0.1:19001:19000"]
    volumes: ["proxy-2:/data"]

  dashboard:
    <<: *common
    hostname: dashboard
    command: [codis-dashboard, --config=/etc/codis/dashboard.toml, "--host-admin=dashboard:18080"]
    environment:
      CODIS_DASHBOARD: dashboard:18080
    configs: [{source: dashboard, target: /etc/codis/dashboard.toml}]
    volumes: ["dashboard:/data"]
    healthcheck:
      test: [CMD, codis-admin, model]
      interval: 2s

  fe:
    <<: *common
    command: [codis-fe, "--listen=0.0.0.0:18090", --dashboard-list=/etc/codis/products.json]
    configs: [{source: products, target: /etc/codis/products.json}]
    ports: ["127.0.0.1:18090:18090"]

  apply:
    <<: *common
    restart: on-failure
    command: [codis-admin, apply, /etc/codis/product.toml, --wait, 1h]
    environment:
      CODIS_DASHBOARD: dashboard:18080
    configs: [{source: product, target: /etc/codis/product.toml}]

configs:
  product:
    content: |
      write_ack = "sync"
      sentinels = ["sentinel-1:26379", "sentinel-2:26379", "sentinel-3:26379"]
      pins = { "1-15" = "any" }

      [[groups]]
      id = 1
      servers = ["server-1a:6379", "server-1b:6379"]

      [[groups]]
      id = 2
      servers = ["server-2a:6379", "server-2b:6379"]
  dashboard:
    content: |
      coordinator_addr = "/data/coordinator"
      sentinel_down_after = "5s"
      sentinel_unreachable_after = "1s"
      sentinel_failover_timeout = "1m"
  proxy:
    content: |
      session_break_on_unready = true
      proxy_max_clients = 20000
      ha_cache = "/data/proxy.routes"
      proxy_sentinel_addr = "0.0.0.0:19379"
  products:
    content: |
      [{"name": "codis-demo", "dashboard": "dashboard:18080"}]

volumes:
  dashboard:
  proxy-1:
  proxy-2:
  sentinel-1:
  sentinel-2:
  sentinel-3:
  server-1a:
  server-1b:
  server-2a:
  server-2b:
