# On each host, since it may have settings of its own. No text names the host, so each is printed once.
- name: Warn about ports without protection
  codis_warn:
    texts: "{{ texts }}"
  when: texts | length > 0
  vars:
    texts: "{{ ports | selectattr('group', 'in', group_names) | selectattr('is_open') | map(attribute='text') | list }}"
    empty_words: ["", '""', "''"]
    # A file of users disables the default user, unless it has a line for it.
    needs_login: "{{ codis_proxy_acl_file is truthy and lookup('ansible.builtin.file', codis_proxy_acl_file
      | expanduser | realpath, errors='ignore') | default('', true) is not search('(?m)^\uFEFF? *user +default (?!.* ?off( |$)).*nopass') }}"
    admin_text: The HTTP ports 18080, 11080 and 18090 need no password, so a caller can change the cluster and delete
      its data. Set codis_admin_auth.
    ports:
      - group: servers
        is_open: "{{ codis_passwords.server.requirepass in empty_words }}"
        text: The ports of the servers ({{ codis_servers | map('regex_replace', '^.*:', '') | unique | sort | join(', ') }})
          need no password, so a caller can read and write all keys. Set codis_product_auth.
      - group: sentinels
        is_open: "{{ codis_passwords.sentinel.requirepass in empty_words }}"
        text: Port 26379 of the sentinels needs no password, so a caller can make any server the master.
          Set codis_sentinel_auth.
      - group: proxies
        is_open: "{{ codis_passwords.proxy.session_auth == '' and not needs_login }}"
        text: Port {{ '19443' if codis_tls | bool and codis_tls_only | bool else '19000 (19443 with TLS)' }} of the proxies
          needs no password, so a caller can read and write all keys. Set codis_session_auth.
      - group: proxies
        is_open: "{{ codis_proxy_sentinel_masters is truthy
          and codis_proxy_settings.proxy_sentinel_auth | default(codis_proxy_sentinel_auth) | codis_text == '' }}"
        text: Port 19379 of the proxies accepts any password, so a caller can learn their addresses.
          Set codis_proxy_sentinel_auth.
      - {group: proxies, is_open: "{{ codis_passwords.proxy.admin_auth == '' }}", text: "{{ admin_text }}"}
      - {group: dashboards, is_open: "{{ codis_passwords.dashboard.admin_auth == '' }}", text: "{{ admin_text }}"}
      - group: coordinators
        is_open: "{{ not (codis_tls | bool or codis_firewall | bool or codis_coordinator_auth is truthy) }}"
        text: "{{ 'The ports 2379 and 2380 of etcd' if codis_coordinator == 'etcd' else 'The ports 2181, 2888 and 3888 of ZooKeeper' }}
          have no TLS, login or firewall, so a caller can change all records. Set codis_tls or codis_firewall."
