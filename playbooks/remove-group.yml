# Migrates the slots of a group to the other groups without interrupting clients, and removes its
# servers.
#
#   ansible-playbook remove-group.yml -e group=3 [--check]
#
# Then delete the group from `codis_groups`, or site.yml adds it again. If the play stops, run it again.
- name: Check the inventory
  ansible.builtin.import_playbook: check-inventory.yml

- name: Check before the first change
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Check the argument
      ansible.builtin.assert:
        that: group | default('') | string is match('[0-9]+$') and ansible_limit is not defined
        fail_msg: Nothing was changed. Run it with -e group=NUMBER, and without --limit.
        quiet: true

    - name: Check that the group can be removed
      codis_group_remove: &removal
        group: "{{ group }}"
        inventory: "{{ codis_group_addresses }}"
        hosts: "{{ groups.servers | map('codis_address', hostvars) | list }}"
        env: "{{ codis_environment }}"
      check_mode: true
      changed_when: false
      register: removal

    - name: Check that the hosts of its servers answer
      ansible.builtin.ping:
      delegate_to: "{{ item }}"
      loop: "{{ groups.servers }}"
      when: item | codis_address(hostvars) in removal.servers | map('regex_replace', ':[0-9]+$', '') | list

    - name: Migrate its slots, check that it has no keys, and delete its records
      codis_group_remove: *removal

- name: Servers
  hosts: servers
  vars:
    removal_ports: "{{ hostvars[groups.dashboards[0]].removal.servers | select('match', codis_address | regex_escape ~ ':')
      | map('regex_replace', '^.*:', '') | list }}"
  roles: [codis]
  tasks:
    - name: Stop the servers, and delete their files
      codis_server_remove: {address: "{{ codis_address }}", port: "{{ item }}", env: "{{ codis_environment }}"}
      loop: "{{ removal_ports }}"

    - name: Show the next step
      ansible.builtin.debug:
        msg: Delete group {{ group }} from codis_groups, or site.yml adds it again.
      run_once: true

- name: Check that the cluster serves
  ansible.builtin.import_playbook: verify.yml
