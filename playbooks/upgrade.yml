# Installs new packages on all hosts and then restarts one process at a time, so that clients see no
# error: sentinels, replicas, masters after a switchover, dashboards, proxies.
#
# If no dashboard, proxy or sentinel runs, it starts them with the new packages. So a stopped cluster
# of any version can be upgraded.
#
#   make packages && ansible-playbook upgrade.yml [--check]
- name: Check before the first change
  hosts: servers:sentinels:proxies:dashboards:web
  roles: [codis]
  tasks:
    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Compare the passwords
      ansible.builtin.import_tasks: tasks/compare-passwords.yml

    - name: Stop if they differ
      ansible.builtin.assert:
        that: passwords_differ | length == 0
        fail_msg: "Nothing was changed. The cluster runs with a different {{ passwords_differ | join(', ') }}:
          restore the old value, or change it with site.yml first."
        quiet: true
      run_once: true

    # Sockets come first, since systemd refuses to start the socket of a running service.
    - name: List the units that start at boot
      ansible.builtin.command:
        cmd: find sockets.target.wants multi-user.target.wants -name codis-* -printf '%f\n'
        chdir: /etc/systemd/system
      register: upgrade_enabled
      changed_when: false
      failed_when: false
      check_mode: false

    # A host that was not asked may still run programs.
    - name: Record whether the cluster has been set up, and is stopped
      ansible.builtin.set_fact:
        upgrade_is_stopped: "{{ versions_running | length == 0 and ansible_limit is not defined
          and ansible_play_hosts | length == ansible_play_hosts_all | length
          and 'codis-dashboard' in hostvars[groups.dashboards[0]].upgrade_enabled.stdout }}"
      run_once: true

- name: Check that the cluster can lose a process
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Check the state of all groups
      codis_groups: {require: failover, seconds: 10, env: "{{ codis_environment }}"}
      when: not upgrade_is_stopped

- name: Programs
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  roles: [codis, package]

# All at once, as after a boot, since the processes wait for each other.
- name: Start of a stopped cluster
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Start the cluster
      when: upgrade_is_stopped and not ansible_check_mode
      block:
        - name: Start the units # noqa command-instead-of-module
          ansible.builtin.command:
            argv: "{{ ['systemctl', 'start', '--no-block'] + upgrade_enabled.stdout_lines }}"
          changed_when: true
          when: upgrade_enabled.stdout_lines | length > 0

        - name: Wait until the cluster can lose a process
          codis_groups: {require: failover, seconds: 120, sync_seconds: "{{ codis_sync_seconds }}", env: "{{ codis_environment }}"}
          when: inventory_hostname == groups.dashboards[0]

- name: Processes that are older than their program or settings
  ansible.builtin.import_playbook: restart.yml
