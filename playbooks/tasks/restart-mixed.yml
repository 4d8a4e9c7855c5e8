- name: Restart each program in the stage `mixed`
  ansible.builtin.include_role: {name: restart, tasks_from: settings}
  vars:
    restart_kind: "{{ mixed_program.key }}"
    restart_port: "{{ mixed_program.value }}"
  loop: "{{ {'sentinel': 9355, 'dashboard': 18080, 'proxy': 11080, 'fe': 18090} | dict2items }}"
  loop_control: {loop_var: mixed_program}
  when: "'codis-' ~ mixed_program.key in tls_host.units"

- name: Update the backup timer
  ansible.builtin.include_role: {name: backup}
  when: "'/etc/codis/backup.json' in site_found.stdout_lines"
