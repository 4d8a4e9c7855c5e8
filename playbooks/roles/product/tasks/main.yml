- name: Add what is missing
  codis_product:
    env: "{{ codis_environment | combine(product_login) }}"
    groups: "{{ codis_group_addresses }}"
    sentinels: "{{ codis_sentinel_addresses.split(',') }}"
    spares: "{{ codis_spare_addresses }}"
    zones: "{{ codis_zone_addresses }}"
    standby: "{{ codis_standby_zones | default([], true) | map('codis_text') | list }}"
    preferred: "{{ codis_preferred_zones | default([], true) | map('codis_text') | list }}"
    remove_host: "{{ product_remove_host | default(omit) }}"
    has_served: "{{ proxies_run | default(false) }}"
    rebalance: "{{ product_rebalance | default(false) }}"
    pin: "{{ codis_pin_databases }}"
    write_ack: "{{ product_write_ack | string if product_write_ack | string else omit }}"
  vars:
    # codis-admin counts the keys of a new server with the dashboard's login.
    product_login:
      CODIS_PRODUCT_AUTH: "{{ codis_passwords.dashboard.product_auth | string }}"
      CODIS_PRODUCT_AUTH_USER: "{{ codis_dashboard_settings.product_auth_user | default('') | codis_text | string }}"
      CODIS_PRODUCT_AUTH_PASS: "{{ codis_dashboard_settings.product_auth_pass | default('') | codis_text | string }}"
    product_write_ack: "{{ codis_dashboard_settings.proxy_write_ack
      | default(0 if codis_dashboard_settings.ha_lease | default('auto') in ['off', false] else '') }}"
  register: product_acts

- name: Wait until each group has a replica in sync
  codis_groups: {require: healthy, sync_seconds: "{{ codis_sync_seconds }}", env: "{{ codis_environment }}"}
  when: product_acts is changed and not ansible_check_mode
