- name: Set up the firewall
  ansible.builtin.include_tasks: install.yml
  when: codis_firewall | bool

- name: Remove the firewall
  ansible.builtin.include_tasks: remove.yml
  when: not codis_firewall | bool and firewall_file in site_found.stdout_lines
