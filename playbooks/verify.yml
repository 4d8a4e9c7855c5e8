# Checks that the product serves, and changes nothing. Each play that changes a product ends with it.
#
#   ansible-playbook verify.yml
- name: Check the inventory
  ansible.builtin.import_playbook: check-inventory.yml

- name: Check that the cluster serves
  hosts: servers:sentinels:proxies:dashboards:web
  roles: [codis]
  tasks:
    - name: Check the processes of this host, and all masters
      codis_serves:
        address: "{{ codis_address }}"
        units: "{{ codis_server_ports | map('regex_replace', '^', 'codis-server@') | list
          + (['codis-sentinel'] if 'sentinels' in group_names else [])
          + (['codis-proxy', 'codis-proxy.socket'] if 'proxies' in group_names else [])
          + (['codis-dashboard'] if 'dashboards' in group_names else [])
          + (['codis-fe'] if 'web' in group_names else []) }}"
        session_auth: "{{ codis_proxy_settings.session_auth | default(codis_session_auth) | codis_text | string }}"
        session_auth_previous: "{{ codis_passwords.proxy.session_auth_previous | string }}"
        sentinel_auth: "{{ codis_sentinel_settings.requirepass | default(codis_sentinel_auth) | codis_text | string }}"
        seconds: "{{ verify_seconds | default(60) }}"
        sync_seconds: "{{ 0 if verify_seconds is defined else codis_sync_seconds }}"
        env: "{{ codis_environment }}"
      when: not ansible_check_mode
