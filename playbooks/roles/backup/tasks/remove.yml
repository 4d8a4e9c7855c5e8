# The backups stay.
- name: Stop its units
  ansible.builtin.systemd: {name: "{{ item }}", state: stopped, enabled: false}
  loop: [codis-backup.timer, codis-backup-metrics.service]
  register: backup_stopped
  failed_when: backup_stopped is failed and 'Could not find' not in backup_stopped.msg

- name: Delete its files
  ansible.builtin.file: {path: "{{ item }}", state: absent}
  loop: "{{ backup_units | map('regex_replace', '^', '/etc/systemd/system/') | list + [backup_program, '/etc/codis/backup.json'] }}"

- name: Reload systemd
  ansible.builtin.systemd: {daemon_reload: true}
