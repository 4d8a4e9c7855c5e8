# All that differs between products: override it in your inventory.
# `ansible-vault encrypt_string` hides the passwords.

codis_product: codis-demo

# The folder with the packages (`make packages`) on this machine. Empty: apt finds them.
codis_packages: "{{ playbook_dir }}/../target/packages"

# The groups of Redis servers. The first server of a new group becomes its master; later the
# sentinels decide. Master and replicas are on different hosts.
codis_groups:
  1: [codis01:6379, codis02:6380]
  2: [codis02:6379, codis03:6380]
  3: [codis03:6379, codis01:6380]

# Passwords; empty: none. Redis servers, clients of the proxies, HTTP ports, sentinels.
codis_product_auth: ""
codis_session_auth: ""
codis_admin_auth: ""
codis_sentinel_auth: ""
# `user:password` at etcd or ZooKeeper. The plays create no users there.
codis_coordinator_auth: ""
# Permits changes of passwords that clients notice: see docs/playbooks.md.
codis_allow_outage: false

# Debian packages for the hosts of servers and sentinels.
codis_extra_packages: [logrotate]

# How long a server may give no answer before it counts as down, as in the shipped
# dashboard.toml. One command that runs longer than this causes a failover.
codis_down_after: 5s

# Who gets a message after a failover: the settings of docs/alerts.md, such as `mail_to` or
# `slack_url`. Empty: no messages. If set, sentinels accept paths of scripts from the dashboard, so
# protect port 26379.
codis_alerts: {}

# Who gets the alerts of Prometheus: a file for Alertmanager with your receivers.
codis_alertmanager: "{{ playbook_dir }}/../conf/prometheus/alertmanager.yml"

# Where the dashboards keep their records: etcd or zookeeper, on the hosts of `coordinators`.
codis_coordinator: etcd

# Further settings for the files of all programs of a kind, as in conf/ and docs/.
codis_server_settings:
  maxmemory: 0
  maxmemory-policy: noeviction
  appendonly: "yes"
codis_sentinel_settings: {}
codis_dashboard_settings: {}
codis_proxy_settings: {}

# What follows from the inventory. An address is what `group-add` is given, so it must not change.
codis_address: "{{ inventory_hostname | codis_address(hostvars) }}"
codis_dashboard_addresses: "{{ groups.dashboards | map('codis_address', hostvars)
  | map('regex_replace', '$', ':18080') | join(',') }}"
codis_sentinel_addresses: "{{ groups.sentinels | map('codis_address', hostvars)
  | map('regex_replace', '$', ':26379') | join(',') }}"
codis_coordinator_port: "{{ {'etcd': 2379, 'zookeeper': 2181}[codis_coordinator] }}"
codis_coordinator_addresses: "{{ groups.coordinators | map('codis_address', hostvars)
  | map('regex_replace', '$', ':' ~ codis_coordinator_port) | join(',') }}"
codis_group_addresses: >-
  {%- set all = {} -%}
  {%- for gid, servers in codis_groups.items() -%}
  {%-   set addresses = [] -%}
  {%-   for server in servers -%}
  {%-     set host, port = server.split(':') -%}
  {%-     set _ = addresses.append(host | codis_address(hostvars) ~ ':' ~ port) -%}
  {%-   endfor -%}
  {%-   set _ = all.update({gid: addresses}) -%}
  {%- endfor -%}
  {{ all }}
# For codis-admin and redis-cli, which sends an empty password too. Never pass it to the keyword
# `environment`, whose values sudo logs.
codis_environment: "{{ {'CODIS_DASHBOARD': codis_dashboard_addresses}
  | combine({'CODIS_ADMIN_AUTH': codis_admin_auth} if codis_admin_auth else {})
  | combine({'CODIS_' ~ codis_coordinator | upper ~ '_AUTH': codis_coordinator_auth} if codis_coordinator_auth else {})
  | combine({'CODIS_PRODUCT_AUTH': codis_product_auth, 'REDISCLI_AUTH': codis_product_auth}
    if codis_product_auth else {}) }}"
# The passwords in the file of each program. Those of servers and sentinels are quoted as in the file.
codis_passwords:
  server:
    requirepass: "{{ codis_server_settings.requirepass | default(codis_product_auth | codis_redis_word)
      | codis_redis_arguments('requirepass') | string }}"
    masterauth: "{{ codis_server_settings.masterauth | default(codis_product_auth | codis_redis_word)
      | codis_redis_arguments('masterauth') | string }}"
  sentinel:
    requirepass: "{{ codis_sentinel_settings.requirepass | default(codis_sentinel_auth | codis_redis_word)
      | codis_redis_arguments('requirepass') | string }}"
  dashboard:
    product_auth: "{{ codis_dashboard_settings.product_auth | default(codis_product_auth) | codis_text | string }}"
    admin_auth: "{{ codis_dashboard_settings.admin_auth | default(codis_admin_auth) | codis_text | string }}"
    sentinel_auth_pass: "{{ codis_dashboard_settings.sentinel_auth_pass | default(codis_sentinel_auth) | codis_text | string }}"
  proxy:
    product_auth: "{{ codis_proxy_settings.product_auth | default(codis_product_auth) | codis_text | string }}"
    admin_auth: "{{ codis_proxy_settings.admin_auth | default(codis_admin_auth) | codis_text | string }}"
    sentinel_auth_pass: "{{ codis_proxy_settings.sentinel_auth_pass | default(codis_sentinel_auth) | codis_text | string }}"
    session_auth: "{{ codis_proxy_settings.session_auth | default(codis_session_auth) | codis_text | string }}"
