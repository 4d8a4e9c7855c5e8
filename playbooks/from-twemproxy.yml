# Imports the data of a twemproxy pool into the product, one Redis server at a time, while clients
# keep using twemproxy. An imported server is replaced by a codis-proxy in nutcracker.yml.
#
#   ansible-playbook site.yml                                        the product, on new servers
#   ansible-playbook from-twemproxy.yml -e twemproxy_pool=NAME [--check --diff]
#
# If it stops, run it again: it continues with the first server that has not been imported. Read
# docs/moving-from-twemproxy.md first.
- name: Check that the whole cluster works
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Check the arguments
      ansible.builtin.assert:
        that: groups.twemproxies | default([]) | length > 0 and twemproxy_pool is defined and ansible_limit is not defined
        fail_msg: Nothing was changed. Add the hosts of twemproxy to the inventory as the group `twemproxies`, and run
          the play with -e twemproxy_pool=NAME and without --limit.
        quiet: true

    - name: Check the dashboard, proxies and sentinels
      codis_works:
        dashboards: "{{ codis_dashboard_addresses }}"
        session_auth: "{{ codis_session_auth | codis_text | string }}"
        sentinel_auth: "{{ codis_sentinel_auth | codis_text | string }}"
        admin_auth: "{{ codis_admin_auth | codis_text | string }}"
        seconds: 10

    - name: Install redis-cli
      ansible.builtin.include_role: {name: package, tasks_from: distribution}
      vars:
        package_debian: [redis-tools]
        package_redhat: "{{ [codis_redhat_server] | select | list }}"

- name: Import each server
  hosts: twemproxies
  any_errors_fatal: true
  vars_files: [vars/twemproxy.yml]
  roles: [codis]
  tasks:
    - name: Read the settings of twemproxy
      ansible.builtin.slurp:
        src: "{{ twemproxy_config }}"
      register: twemproxy_file

    - name: Check that the pool can be imported
      ansible.builtin.assert:
        that:
          - pool.redis | default('') == 'true'
          - pool.auto_eject_hosts | default('') != 'true'
          - pool.sentinels is not defined
          - pool.redis_auth | default('') == codis_session_auth | codis_text
          - pool.servers | select('match', '(127[.]|localhost|/)') | list | length == 0
        fail_msg: "The pool {{ twemproxy_pool }} needs `redis: true`, no `auto_eject_hosts`, no `sentinels`,
          the password of the cluster's proxies (codis_session_auth) as `redis_auth`, and servers with
          addresses that other hosts can reach."
        quiet: true
      vars:
        pool: "{{ (twemproxy_file.content | b64decode | codis_twemproxy_pools)[twemproxy_pool] }}"

    - name: Import one server at a time
      ansible.builtin.include_tasks: tasks/from-twemproxy.yml
      loop: "{{ twemproxy_servers }}"
      loop_control: {loop_var: twemproxy_server}

- name: Check that the cluster serves
  ansible.builtin.import_playbook: verify.yml
