# Adds a third group to the trial: docker compose -f compose.yaml -f compose.grow.yaml up -d
services:
  server-3a:
    extends: {file: compose.yaml, service: server-1a}
    hostname: server-3a
    volumes: ["server-3a:/data"]
  server-3b:
    extends: {file: compose.yaml, service: server-1a}
    hostname: server-3b
    volumes: ["server-3b:/data"]
  apply:
    configs: [{source: grown, target: /etc/codis/product.toml}]

configs:
  grown:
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

      [[groups]]
      id = 3
      servers = ["server-3a:6379", "server-3b:6379"]

volumes:
  server-3a:
  server-3b:
