# Installs new packages on all hosts and then restarts one process at a time, so that clients see no
# error: sentinels, replicas, masters after a switchover, dashboards, proxies.
#
#   make packages && ansible-playbook upgrade.yml [--check]
- name: Check that the passwords are those of the cluster
  hosts: servers:sentinels:proxies:dashboards:web
  roles: [codis]
  tasks:
    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    - name: Compare the passwords
      ansible.builtin.import_tasks: tasks/compare-passwords.yml

    - name: Stop if they differ
      ansible.builtin.assert:
        that: passwords_differ | length == 0
        fail_msg: "Nothing was changed. The cluster runs with a different {{ passwords_differ | join(', ') }}:
          restore the old value, or change it with site.yml first."
        quiet: true
      run_once: true

- name: Check that the cluster can lose a process
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Check the state of all groups
      codis_groups: {require: failover, seconds: 10, env: "{{ codis_environment }}"}

- name: Programs
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  roles: [codis, package]

- name: Processes that are older than their program or settings
  ansible.builtin.import_playbook: restart.yml
