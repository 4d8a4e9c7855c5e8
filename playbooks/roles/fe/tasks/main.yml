- name: Write the files
  ansible.builtin.import_tasks: settings.yml

- name: Start the web page
  ansible.builtin.systemd:
    name: codis-fe
    enabled: true
    state: started
