- name: Set up the timer
  ansible.builtin.include_tasks: install.yml
  when: codis_backs_up | bool

- name: Remove the timer
  ansible.builtin.include_tasks: remove.yml
  when: not codis_backs_up | bool and '/etc/codis/backup.json' in site_found.stdout_lines
