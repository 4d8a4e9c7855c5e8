# Changes the version of Redis, or changes to Valkey, without a client error. A replica cannot follow
# a newer master, so all replicas restart first, and then each master after a switchover.
#
#   ansible-playbook upgrade-redis.yml -e packages=redis-server,redis-tools
#
# For a program at another path, set codis_server_program in the inventory. Omit `packages` if you
# have installed it yourself.
- name: Check that the cluster can lose a process
  hosts: dashboards[0]
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Check the state of all groups
      codis_groups: {require: failover, seconds: 10, env: "{{ codis_environment }}"}

    - name: Read the hosts
      codis_run: {cmd: codis-admin host list --output=json, reads_only: true, env: "{{ codis_environment }}"}
      register: upgrade_hosts

    - name: Check that no host is drained
      ansible.builtin.assert:
        that: drained | length == 0
        fail_msg: "Nothing was changed. Run `codis-admin host resume {{ drained | first | default }}` first."
        quiet: true
      vars:
        drained: "{{ upgrade_hosts.stdout | from_json | dict2items | selectattr('value.drained') | map(attribute='key') | list }}"

- name: The new program
  hosts: servers
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Install the packages
      ansible.builtin.include_role: {name: package, tasks_from: upgrade-server}
      when: packages | default('') | length > 0

    - name: Check that it can read the data
      codis_server_program: {program: "{{ codis_server_program }}", address: "{{ codis_address }}"}

    - name: Use it from the next start on
      ansible.builtin.import_role: {name: server, tasks_from: program}

- name: Replicas, and then masters
  ansible.builtin.import_playbook: restart.yml

- name: Check the result
  hosts: servers
  roles: [codis]
  tasks:
    - name: Check that all servers run the new version
      codis_server_program: {program: "{{ codis_server_program }}", address: "{{ codis_address }}"}
      register: upgrade_result
      failed_when: upgrade_result is failed or (upgrade_result.outdated | length > 0 and not ansible_check_mode)
