- name: Write the settings
  ansible.builtin.include_role: {name: "{{ restart_kind }}", tasks_from: settings}

- name: Restart with them
  ansible.builtin.include_tasks: service.yml
  vars: {restart_unit: "codis-{{ restart_kind }}", restart_always: true}
