- name: Write the files
  ansible.builtin.import_tasks: settings.yml

- name: Start the dashboard
  ansible.builtin.systemd:
    name: codis-dashboard
    enabled: true
    state: started

- name: Wait until it accepts calls
  ansible.builtin.uri:
    url: http://{{ codis_address }}:18080/ready
  register: dashboard_ready
  until: dashboard_ready.status == 200
  retries: 30
  delay: 1
  check_mode: false
