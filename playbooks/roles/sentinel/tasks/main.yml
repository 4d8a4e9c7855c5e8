- name: Write the files
  ansible.builtin.import_tasks: settings.yml

- name: Start the sentinel
  ansible.builtin.systemd:
    name: codis-sentinel
    enabled: true
    state: started
