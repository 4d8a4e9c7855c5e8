# Brings all hosts to the state of the inventory and of its variables. Run again, it changes only
# what differs; it never changes a master, which only the sentinels choose.
#
#   ansible-playbook site.yml [--check --diff]
- name: Check before the first change
  hosts: servers:sentinels:proxies:dashboards:web:coordinators:monitoring
  roles: [codis]
  tasks:
    - name: Check the distribution
      ansible.builtin.import_role: {name: package, tasks_from: check}

    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Compare the passwords
      ansible.builtin.import_tasks: tasks/compare-passwords.yml

    - name: Check for files of the timer and the firewall
      ansible.builtin.command: ls /etc/codis/backup.json /etc/codis-firewall.nft
      register: site_found
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Check the variables
      ansible.builtin.import_tasks: tasks/check-site.yml

    - name: Check the append-only files
      ansible.builtin.import_role: {name: server, tasks_from: check}

    - name: Check TLS
      ansible.builtin.import_role: {name: tls, tasks_from: check}

    - name: Warn about open ports
      ansible.builtin.import_tasks: tasks/warn-open.yml

- name: Programs
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  roles: [codis, package]

# Before any process of a new host calls the others.
- name: Firewall
  hosts: servers:sentinels:proxies:dashboards:web:coordinators:monitoring
  any_errors_fatal: true
  roles: [codis, firewall]

- name: Certificates
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  roles: [codis, {role: tls, when: codis_tls | bool and not codis_is_bare | default(false)}]

# The next four plays convert a running product, in either direction. The hosts stay in the stage
# `mixed` until all servers have switched, so a run that was interrupted is repeated from here.
- name: Start of a conversion
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  vars: {codis_tls_stage: mixed}
  roles: [codis]
  tasks:
    - name: Record the stage
      ansible.builtin.import_role: {name: tls, tasks_from: stage}
      when: tls_converts and (codis_tls | bool or tls_host.has_folder) and not ansible_check_mode

- name: Coordinators accept TLS and plaintext
  hosts: coordinators
  any_errors_fatal: true
  vars: {codis_tls_stage: mixed}
  roles: [codis]
  tasks:
    - name: Configure the coordinator
      ansible.builtin.include_role: {name: coordinator}
      when: tls_converts and not ansible_check_mode

# In any order, as such a process works with peers in any stage.
- name: Programs accept and use TLS and plaintext
  hosts: sentinels:proxies:dashboards:web:servers
  serial: 1
  vars: {codis_tls_stage: mixed}
  roles: [codis]
  tasks:
    - name: Restart the processes of this host
      ansible.builtin.include_tasks: tasks/restart-mixed.yml
      when: tls_converts and (codis_tls | bool or tls_host.has_folder) and not ansible_check_mode

- name: Servers switch to TLS or plaintext
  hosts: servers
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Switch the servers
      ansible.builtin.include_tasks: tasks/switch-servers.yml
      when: tls_converts

- name: Stage of TLS
  hosts: servers:sentinels:proxies:dashboards:web
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Record the stage
      ansible.builtin.import_role: {name: tls, tasks_from: stage}
      when: tls_host.has_folder or (codis_tls | bool and not ansible_check_mode)

- name: Coordinators
  hosts: coordinators
  roles: [codis, {role: coordinator, when: not codis_is_bare | default(false)}]

# Servers and sentinels accept the old and the new password while their clients restart with the new
# one. Their own files are written last, so a run that was interrupted is repeated from here.
- name: New passwords for servers and sentinels
  hosts: servers:sentinels
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Accept the new passwords too
      codis_passwords: {step: accept, address: "{{ codis_address }}", wanted: "{{ codis_passwords }}"}
      when: passwords_differ | default([]) | intersect(['codis_product_auth', 'codis_sentinel_auth']) | length > 0

    - name: Replicate with the new password
      codis_passwords: {step: replicate, address: "{{ codis_address }}", wanted: "{{ codis_passwords }}"}
      when: "'codis_product_auth' in passwords_differ | default([])"

# All at once, as they call each other. A proxy serves without them, but needs one to start.
- name: New passwords for dashboards
  hosts: dashboards
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Restart the dashboard with the new passwords
      ansible.builtin.include_role: {name: restart, tasks_from: settings}
      vars: {restart_kind: dashboard, restart_port: 18080}
      when: passwords_differ | default([]) | reject('match', 'codis_session_auth') | list | length > 0
        and 'codis-dashboard' in passwords.units

- name: New passwords for proxies
  hosts: proxies
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart the proxy with the new passwords
      ansible.builtin.include_role: {name: restart, tasks_from: settings}
      vars: {restart_kind: proxy, restart_port: 11080}
      when: passwords_differ | default([]) | length > 0 and 'codis-proxy' in passwords.units

# Before the files of the servers, since the dashboard may refuse a value.
- name: Settings that need no restart
  hosts: dashboards[0]
  any_errors_fatal: true
  roles: [codis]
  tasks:
    - name: Apply them to the running cluster
      ansible.builtin.import_tasks: tasks/store-settings.yml

# Before the servers, which ask them for their role.
- name: Sentinels
  hosts: sentinels
  roles: [codis, {role: sentinel, when: not codis_is_bare | default(false)}]

- name: Redis servers
  hosts: servers
  roles: [codis, {role: server, when: not codis_is_bare | default(false)}]

- name: Dashboards
  hosts: dashboards
  roles: [codis, {role: dashboard, when: not codis_is_bare | default(false)}]

- name: Groups, slots and sentinels of the cluster
  hosts: dashboards[0]
  roles: [codis, {role: product, when: not codis_is_bare | default(false)}]

- name: Proxies
  hosts: proxies
  roles: [codis, {role: proxy, when: not codis_is_bare | default(false)}]

- name: Web page
  hosts: web
  roles: [codis, {role: fe, when: not codis_is_bare | default(false)}]

- name: Monitoring
  hosts: monitoring
  roles: [codis, {role: monitoring, when: not codis_is_bare | default(false)}]

- name: Processes that are older than their program or settings
  ansible.builtin.import_playbook: restart.yml

- name: Settings of new groups
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Store them
      ansible.builtin.import_tasks: tasks/store-settings.yml

# Last, since its first backup needs a product that serves.
- name: Backup timer, and files that are no longer needed
  hosts: servers:sentinels:proxies:dashboards:web
  roles: [codis, {role: backup, when: not codis_is_bare | default(false)}]
  tasks:
    - name: Delete the key once no process uses TLS
      ansible.builtin.file: {path: /etc/codis/tls, state: absent}
      when: tls_host.has_folder and not codis_tls | bool
