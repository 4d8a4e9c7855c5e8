- name: Write the files
  ansible.builtin.import_tasks: settings.yml

- name: Start the dashboard
  ansible.builtin.systemd:
    name: codis-dashboard
    enabled: true
    state: started

- name: Wait until it accepts calls
  codis_ask:
    address: "{{ codis_address }}:18080"
    path: /ready
  register: dashboard_ready
  until: dashboard_ready is succeeded
  retries: 30
  delay: 1
  check_mode: false
