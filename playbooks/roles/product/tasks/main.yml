- name: Add what is missing
  codis_product:
    dashboards: "{{ codis_dashboard_addresses }}"
    admin_auth: "{{ codis_admin_auth }}"
    groups: "{{ codis_group_addresses }}"
    sentinels: "{{ codis_sentinel_addresses.split(',') }}"
  register: product_acts

- name: Wait until each group has a replica in step
  ansible.builtin.command: codis-admin --group-status
  environment: "{{ codis_environment }}"
  register: product_status
  # The note about the loss of an earlier failover is no reason to wait.
  until: product_status.rc == 0 and product_status.stdout is not search('(?m)^\[[^ ]\]')
    and product_status.stderr | regex_replace('Data was lost:([^ ]  .*)*') | trim | length == 0
  retries: 60
  delay: 1
  changed_when: false
  when: product_acts is changed and not ansible_check_mode
