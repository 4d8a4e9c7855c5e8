# The hosts and what runs on them. `ansible_host` is the address by which they reach each other.
all:
  hosts:
    codis01: {ansible_host: 10.0.10.20}
    codis02: {ansible_host: 10.0.10.21}
    codis03: {ansible_host: 10.0.10.22}
    codis04: {ansible_host: 10.0.10.23}
    codis05: {ansible_host: 10.0.10.24}
    codis06: {ansible_host: 10.0.10.25}
    # Hosts that may fail together share a zone:
    #   codis01: {ansible_host: 10.0.10.20, codis_zone: rack-1}
  # Empty servers that replace a replica which stays down:
  # vars:
  #   codis_spares: [codis01:6381, codis02:6381, codis03:6381]
  #   codis_dashboard_settings: {ha_replace_after: 10m}
  children:
    # Redis servers; `codis_groups` and `codis_spares` have their ports.
    servers:
      hosts:
        codis01:
        codis02:
        codis03:
    # An odd number, on hosts that do not fail together.
    coordinators:
      hosts:
        codis01:
        codis02:
        codis03:
    # An odd number, three or more.
    sentinels:
      hosts:
        codis04:
        codis05:
        codis06:
    proxies:
      hosts:
        codis04:
        codis05:
    # The first one is the leader as long as it runs.
    dashboards:
      hosts:
        codis06:
        codis05:
    web:
      hosts:
        codis06:
    # Prometheus and Alertmanager; without a host here there are none.
    monitoring:
      hosts:
        codis06:
