- name: Add what is missing
  codis_product:
    dashboards: "{{ codis_dashboard_addresses }}"
    admin_auth: "{{ codis_admin_auth | codis_text | string }}"
    groups: "{{ codis_group_addresses }}"
    sentinels: "{{ codis_sentinel_addresses.split(',') }}"
    remove_host: "{{ product_remove_host | default(omit) }}"
    has_served: "{{ proxies_run | default(false) }}"
    pin: "{{ codis_pin_databases }}"
    write_ack: "{{ product_write_ack | string if product_write_ack | string else omit }}"
  vars:
    product_write_ack: "{{ codis_dashboard_settings.proxy_write_ack
      | default(0 if codis_dashboard_settings.ha_lease | default('auto') in ['off', false] else '') }}"
  register: product_acts

- name: Wait until each group has a replica in sync
  codis_groups: {require: healthy, env: "{{ codis_environment }}"}
  when: product_acts is changed and not ansible_check_mode
