# A running proxy reloads the file.
- name: Write the users
  ansible.builtin.copy:
    src: "{{ codis_proxy_acl_file | expanduser | realpath }}"
    dest: /etc/codis/users.acl
    owner: root
    group: codis
    mode: "0640"
    validate: bash -c 'codis-proxy --check-config --config=<(echo "proxy_acl_file = \"$0\"")' %s
  diff: false
  when: codis_proxy_acl_file | length > 0

# Under "sync", reads need a lease by default. The line turns that on in the other write modes too. Such
# reads fail without a majority of the sentinels, so an upgrade does not add it.
- name: Check whether the proxy has been set up without read leases
  ansible.builtin.shell: |
    ! grep -qs '^ha_read_lease *= *true' /etc/codis/proxy.toml &&
      { grep -qs '^# Written by the playbook' /etc/codis/proxy.toml || systemctl is-enabled --quiet codis-proxy; }
  register: proxy_reads_unleased
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check whether the proxy has been set up to keep its clients while it is not ready
  ansible.builtin.shell: |
    ! grep -qs '^session_break_on_unready *= *true' /etc/codis/proxy.toml &&
      { grep -qs '^# Written by the playbook' /etc/codis/proxy.toml || systemctl is-enabled --quiet codis-proxy; }
  register: proxy_keeps_clients
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check whether the proxy has been set up with the default limit of clients
  ansible.builtin.shell: |
    ! grep -qs '^proxy_max_clients *=' /etc/codis/proxy.toml &&
      { grep -qs '^# Written by the playbook' /etc/codis/proxy.toml || systemctl is-enabled --quiet codis-proxy; }
  register: proxy_keeps_limit
  changed_when: false
  failed_when: false
  check_mode: false

- name: Write the settings
  ansible.builtin.template:
    src: proxy.toml.j2
    dest: /etc/codis/proxy.toml
    owner: root
    group: codis
    mode: "0640"
    validate: codis-proxy --config=%s --check-config
  diff: false

- name: Write the options
  ansible.builtin.copy:
    dest: /etc/default/codis-proxy
    content: |
      # Written by the playbook `site.yml`.
      OPTIONS="--dashboard={{ codis_dashboard_addresses }} --host-proxy={{ codis_address
      }}:19000 --host-admin={{ codis_address }}:11080"
    mode: "0644"

# systemd refuses to start the socket of a running service: the next restart of the proxy starts it.
- name: Switch the socket of the TLS port
  ansible.builtin.systemd:
    name: codis-proxy-tls.socket
    enabled: "{{ codis_tls_stage != 'off' }}"
    state: "{{ 'stopped' if codis_tls_stage == 'off' else omit }}"
  when: codis_tls_stage != 'off' or tls_host.has_folder

- name: Switch the socket of the Sentinel port
  ansible.builtin.systemd:
    name: codis-proxy-sentinel.socket
    enabled: "{{ codis_proxy_sentinel_masters is truthy }}"
    state: "{{ omit if codis_proxy_sentinel_masters else 'stopped' }}"
