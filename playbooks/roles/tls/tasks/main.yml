- name: Install the certificates
  ansible.builtin.import_tasks: files.yml
  vars: {tls_folder: /etc/codis/tls, tls_group: codis}

# The programs of Codis notice new files by themselves.
- name: Load them into the running servers
  codis_tls: {step: reload, address: "{{ codis_address }}"}
  when: codis_tls | bool and 'servers' in group_names and tls_host.stage != 'off' and not ansible_check_mode
