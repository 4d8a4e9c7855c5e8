# Installs new packages on all hosts and then restarts one process at a time, so that clients see no
# error: sentinels, replicas, masters after a switchover, dashboards, proxies.
#
#   make packages && ansible-playbook upgrade.yml [--check]
- name: Check that the product can lose a process
  hosts: dashboards[0]
  tasks:
    - name: Ask for the state of all groups
      ansible.builtin.command: codis-admin --group-status
      environment: "{{ codis_environment }}"
      register: upgrade_status
      changed_when: false
      check_mode: false
      failed_when: upgrade_status.rc != 0 or upgrade_status.stdout is search('(?m)^\[[^ ]\]')
        or 'No replica would take over' in upgrade_status.stderr

- name: Programs
  hosts: servers:sentinels:proxies:dashboards:web
  roles: [package]

- name: Processes that are older than their program or settings
  ansible.builtin.import_playbook: restart.yml
