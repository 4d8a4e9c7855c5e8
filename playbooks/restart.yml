# Restarts each process that is older than its program or settings, in an order in which clients
# notice nothing: sentinels, replicas, masters after a switchover, dashboards, proxies.
- name: Find the processes
  hosts: servers:sentinels:proxies:dashboards:web
  roles: [codis]
  tasks:
    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Compare processes with programs and settings
      codis_stale:
      register: stale
      when: not codis_is_bare | default(false)

    - name: List the outdated processes for the next plays
      ansible.builtin.set_fact:
        codis_stale_units: "{{ stale.units | default([]) }}"

- name: Sentinels
  hosts: sentinels
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart the sentinel
      ansible.builtin.include_role: {name: restart, tasks_from: service}
      vars: {restart_unit: codis-sentinel, restart_port: 9355}

- name: Replicas
  hosts: servers
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart each replica
      ansible.builtin.include_role: {name: restart, tasks_from: server}
      vars: {restart_role: slave}
      loop: "{{ codis_stale_units | select('match', 'codis-server@') }}"
      loop_control: {loop_var: restart_unit}

- name: Masters
  hosts: servers
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart each server that was a master
      ansible.builtin.include_role: {name: restart, tasks_from: server}
      vars: {restart_role: master}
      loop: "{{ codis_stale_units | select('match', 'codis-server@') }}"
      loop_control: {loop_var: restart_unit}

- name: Standby dashboards
  hosts: dashboards
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart the dashboard
      ansible.builtin.include_role: {name: restart, tasks_from: dashboard}
      vars: {restart_leader: false}

- name: Leading dashboard
  hosts: dashboards
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart the dashboard
      ansible.builtin.include_role: {name: restart, tasks_from: dashboard}
      vars: {restart_leader: true}

- name: Proxies
  hosts: proxies
  serial: 1
  roles: [codis]
  tasks:
    - name: Restart the proxy, whose sockets stay open
      ansible.builtin.include_role: {name: restart, tasks_from: service}
      vars: {restart_unit: codis-proxy, restart_port: 11080}

- name: Web page
  hosts: web
  roles: [codis]
  tasks:
    - name: Restart the web page
      ansible.builtin.include_role: {name: restart, tasks_from: service}
      vars: {restart_unit: codis-fe, restart_port: 18090}

- name: Check that the cluster serves
  ansible.builtin.import_playbook: verify.yml
