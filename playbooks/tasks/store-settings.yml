- name: Store the settings with the cluster
  codis_server_settings:
    lines: "{{ dict(groups.servers | zip(groups.servers | map('extract', hostvars)
      | map(attribute='codis_server_settings', default={}) | map('codis_redis_lines'))) }}"
    groups: "{{ codis_groups }}"
    addresses: "{{ dict(codis_servers | zip(codis_servers | map('codis_server_address', hostvars))) }}"
    env: "{{ codis_environment }}"
  register: stored_settings
