- name: Stop the firewall, which deletes its table
  ansible.builtin.systemd: {name: codis-firewall, state: stopped, enabled: false}
  register: firewall_stopped
  failed_when: firewall_stopped is failed and 'Could not find' not in firewall_stopped.msg

- name: Delete its files
  ansible.builtin.file: {path: "{{ item }}", state: absent}
  loop: "{{ firewall_units.values() | list + [firewall_file] }}"

- name: Reload systemd
  ansible.builtin.systemd: {daemon_reload: true}
