# All that differs between products: override it in your inventory.
# `ansible-vault encrypt_string` hides the passwords.

codis_product: codis-demo

# The folder with the packages on this machine. Empty: apt or dnf finds them. By default that of
# `make packages`, or for the playbooks of codis-tools `packages` in the current folder.
codis_packages: "{{ 'packages' if codis_is_packaged else playbook_dir ~ '/../target/packages' }}"

# The groups of Redis servers. The first server of a new group becomes its master; later the
# sentinels decide. Master and replicas are on different hosts.
codis_groups:
  1: [codis01:6379, codis02:6380]
  2: [codis02:6379, codis03:6380]
  3: [codis03:6379, codis01:6380]

# Empty servers on hosts of `servers`, such as [codis01:6381]. One replaces a replica that is down for
# `ha_replace_after` of codis_dashboard_settings. The inventory needs no change after a replacement.
codis_spares: []
# A variable of each host: the hosts of a zone, such as a rack, may fail together. Empty: none.
codis_zone: ""
# Zones whose replicas no write waits for and no failover chooses, such as [east], and zones that get
# the masters. The plays remove no role, and undo no `zone switch` or `zone takeover`.
codis_standby_zones: []
codis_preferred_zones: []

# Whether a new product pins the databases 1 to 15, spread over its groups. Every Redis command works
# in a pinned database, which is limited to one group. An existing product is never changed.
codis_pin_databases: true

# Passwords; empty: none. Redis servers, clients of the proxies, HTTP ports, sentinels.
codis_product_auth: ""
codis_session_auth: ""
codis_admin_auth: ""
codis_sentinel_auth: ""
# A second password that the proxies accept, while clients change to codis_session_auth.
codis_session_auth_previous: ""
# `user:password` at etcd or ZooKeeper. The plays create no users there.
codis_coordinator_auth: ""
# Permits changes of passwords and of TLS that clients notice: see docs/playbooks.md.
codis_allow_outage: false
# A file of this machine with the users of the proxies (docs/security.md). Empty: none.
codis_proxy_acl_file: ""

# The master names for which the proxies answer as sentinels on port 19379, such as [mymaster]. It is
# for applications in Sentinel mode (docs/moving-from-redis.md). Empty: that port is closed.
codis_proxy_sentinel_masters: []
# The password of that port. Empty: it accepts any.
codis_proxy_sentinel_auth: ""

# TLS between all processes and on their HTTP ports, and for clients on port 19443 of the proxies.
codis_tls: false
# Refuses clients on port 19000. Set it once all applications use port 19443.
codis_tls_only: false
# Where this machine keeps the CA that site.yml creates, and the certificates that it issues. Back it up.
codis_tls_folder: ~/codis-tls/{{ codis_product }}
# Further names and addresses in a host's certificate, such as those of a load balancer.
codis_tls_names: []
# How long they are valid, and how many days before their end site.yml renews them.
codis_tls_days: 365
codis_tls_renew_days: 90
# Your own certificates instead: PEM files of this machine, such as `certs/{{ inventory_hostname }}.crt`.
codis_tls_ca_file: ""
codis_tls_cert_file: ""
codis_tls_key_file: ""

# Packages of the distribution for the hosts of servers and sentinels.
codis_extra_packages: [logrotate]
# The package with Redis 6.2 or newer, or Valkey, on the Red Hat family. Empty: you install a server.
codis_redhat_server: redis
# The path of the server program on the hosts; empty: redis-server, or else valkey-server. Change it
# with upgrade-redis.yml.
codis_server_program: ""

# The users of the web page, such as `{ana: {password: ..., role: operator}}`; the other role is
# `viewer`. They need codis_admin_auth. Empty: everybody who has that password is an operator.
codis_web_users: {}

# How long a server may fail to answer before it counts as down, as in the shipped
# dashboard.toml. One command that runs longer than this causes a failover.
codis_down_after: 5s

# The longest wait for a server that loads its data, syncs, or writes its append-only file. A master of
# 10 GB needs about ten minutes for each attempt. If none of these is in progress, a wait fails early.
codis_sync_seconds: 1800

# The receivers of failover messages: the settings of docs/reference/alerts.md, such as `mail_to` or
# `slack_url`. Empty: no messages. If set, sentinels accept paths of scripts from the dashboard, so
# protect port 26379.
codis_alerts: {}

# The receivers of Prometheus alerts: a file for Alertmanager with your receivers.
codis_alertmanager: "{{ playbook_dir }}/../conf/prometheus/alertmanager.yml"

# When the timer takes a backup, as OnCalendar of systemd.time(7): `daily`, `*-*-* 03:00`. Empty: no timer.
codis_backup_schedule: ""
# The host that runs it, and its folder there.
codis_backup_host: "{{ groups.dashboards[0] }}"
codis_backup_directory: /var/backups/codis/{{ codis_product }}
# How many backups it keeps.
codis_backup_keep: 7
# Prometheus alerts when the newest one is older.
codis_backup_max_age_hours: 26
# Where a host keeps its copy during backup.yml and restore.yml.
backup_temporary: /var/tmp

# Closes all TCP ports except ssh and those below. The hosts of the product reach each other's ports.
codis_firewall: false
# Addresses and networks that reach the proxies: ports 19000, 19379, 19443 and 11080.
codis_firewall_clients: [0.0.0.0/0, "::/0"]
# Those that reach all ports of the product: operators, your own Prometheus, clients of the sentinels.
codis_firewall_trusted: []
# Ports of other services, which stay open to all: [443, 9100-9200]. `all` closes only the product's ports.
codis_firewall_other_ports: []

# For drill.yml: how long clients write, and the longest time without a write. The sentinels need
# down-after, and half a second to replace a master.
drill_seconds: 15
drill_pause_max_ms: "{{ (codis_down_after | regex_replace('[^0-9.]', '') | float
  * (1 if codis_down_after is search('ms') else 1000) + 1000) | int }}"

# For from-twemproxy.yml: where twemproxy has its settings, and its service.
twemproxy_config: /etc/nutcracker/nutcracker.yml
twemproxy_service: nutcracker

# Where the dashboards keep their records: etcd or zookeeper, on the hosts of `coordinators`.
codis_coordinator: etcd

# Further settings for the files of all programs of a kind, as in conf/ and docs/. They are merged over
# the settings of the plays, and `null` removes one of those. Servers have `appendonly: "yes"` and
# `maxmemory: 0`, and with the append-only file `save: ""`: see roles/server/vars/main.yml.
codis_server_settings: {}
codis_sentinel_settings: {}
codis_dashboard_settings: {}
codis_proxy_settings: {}

# The playbooks of codis-tools and of the tarball are read-only.
codis_is_packaged: "{{ playbook_dir is search('/share/codis/playbooks$') }}"
# Where backup.yml keeps backups on this machine; set `backup_folder` for another place.
codis_backup_default_folder: "{{ ('~/codis-backup' | expanduser if codis_is_packaged else playbook_dir ~ '/backup') ~ '/' ~ codis_product }}"
codis_backup_folder: "{{ backup_folder | default(codis_backup_default_folder) | expanduser | realpath }}"
codis_backs_up: "{{ codis_backup_schedule | codis_text | length > 0 and inventory_hostname == codis_backup_host }}"

# Values derived from the inventory. An address is passed to `group-add`, so it must not change.
codis_address: "{{ inventory_hostname | codis_address(hostvars) }}"
codis_dashboard_addresses: "{{ groups.dashboards | map('codis_address', hostvars)
  | map('regex_replace', '$', ':18080') | join(',') }}"
codis_sentinel_addresses: "{{ groups.sentinels | map('codis_address', hostvars)
  | map('regex_replace', '$', ':26379') | join(',') }}"
codis_coordinator_port: "{{ {'etcd': 2479 if codis_tls | bool else 2379, 'zookeeper': 2181}[codis_coordinator] }}"
codis_coordinator_addresses: "{{ groups.coordinators | map('codis_address', hostvars)
  | map('regex_replace', '$', ':' ~ codis_coordinator_port) | join(',')
  ~ ('?ca=' ~ codis_tls_ca ~ '&cert=' ~ codis_tls_pem ~ '&key=' ~ codis_tls_pem if codis_tls | bool else '') }}"
codis_spare_servers: "{{ codis_spares | default([], true) }}"
codis_servers: "{{ codis_groups.values() | flatten + codis_spare_servers }}"
# Those of this host.
codis_server_ports: "{{ codis_servers | select('match', inventory_hostname | regex_escape ~ ':')
  | map('regex_replace', '^.*:', '') | sort }}"
codis_spare_addresses: "{{ codis_spare_servers | map('codis_server_address', hostvars) | list }}"
codis_zone_addresses: "{{ ['servers', 'sentinels', 'proxies', 'dashboards', 'coordinators']
  | select('in', groups) | map('extract', groups) | flatten | codis_zones(hostvars) }}"
codis_group_addresses: >-
  {%- set all = {} -%}
  {%- for gid, servers in codis_groups.items() -%}
  {%-   set _ = all.update({gid: servers | map('codis_server_address', hostvars) | list}) -%}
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
    session_auth_previous: "{{ codis_proxy_settings.session_auth_previous | default(codis_session_auth_previous) | codis_text | string }}"

# The plays that convert a running product set the stage to `mixed`, in which all ports accept both.
codis_tls_stage: "{{ 'on' if codis_tls | bool else 'off' }}"
# On the hosts. Key and certificate share a file, so that a renewal replaces both at once.
codis_tls_ca: /etc/codis/tls/ca.pem
codis_tls_pem: /etc/codis/tls/host.pem
# Their content.
codis_tls_path: "{{ codis_tls_folder | expanduser | realpath }}"
codis_tls_issued: "{{ codis_tls_path }}/hosts/{{ inventory_hostname }}.pem"
codis_tls_ca_text: "{{ lookup('ansible.builtin.file', codis_tls_ca_file | expanduser | realpath if codis_tls_ca_file
  else codis_tls_path ~ '/ca.pem') | codis_certificates }}"
codis_tls_pem_text: "{{ lookup('ansible.builtin.file', codis_tls_key_file | expanduser | realpath if codis_tls_key_file
  else codis_tls_issued) | codis_private_key
  ~ lookup('ansible.builtin.file', codis_tls_cert_file | expanduser | realpath if codis_tls_cert_file
  else codis_tls_issued) | codis_certificates }}"
# False in a check that would issue the certificate first.
codis_tls_has_files: "{{ codis_tls | bool and not (ansible_check_mode and tls_issued.changed | default(false)) }}"
# For proxy.toml and dashboard.toml.
codis_tls_settings: "{{ {} if codis_tls_stage == 'off' else {'tls_redis': codis_tls_stage, 'tls_http': codis_tls_stage,
  'tls_ca_file': codis_tls_ca, 'tls_cert_file': codis_tls_pem, 'tls_key_file': codis_tls_pem} }}"
# For the other programs and for the modules, in /etc/codis/tls/environment.
codis_tls_environment: "{{ {'CODIS_TLS_REDIS': codis_tls_stage, 'CODIS_TLS_HTTP': codis_tls_stage}
  | combine({} if codis_tls_stage == 'off' else
    {'CODIS_TLS_CA_FILE': codis_tls_ca, 'CODIS_TLS_CERT_FILE': codis_tls_pem, 'CODIS_TLS_KEY_FILE': codis_tls_pem}) }}"
# For servers and sentinels.
codis_tls_directives:
  tls-ca-cert-file: "{{ codis_tls_ca }}"
  tls-cert-file: "{{ codis_tls_pem }}"
  tls-key-file: "{{ codis_tls_pem }}"
  tls-auth-clients: "yes"
