# Replaces the programs of a running Codis 3.2, one process after the other, without interrupting
# clients. Each new program runs in the service of the old one, with its user, settings file, options
# and addresses.
# After each process all of the product must work, or the play stops.
#
#   ansible-playbook from-codis.yml [--check --diff]            all parts, in this order
#   ansible-playbook from-codis.yml --tags proxies              one part: fe, ha, dashboard, proxies, sentinels
#   ansible-playbook from-codis.yml -e direction=back           the old programs again, in reverse order
#
# docs/moving-from-codis.md says what the inventory needs.
- name: Check the inventory
  ansible.builtin.import_playbook: check-inventory.yml

- name: Install the new programs next to the old ones
  hosts: web:ha:dashboards:proxies:sentinels
  tags: always
  pre_tasks:
    - name: Check the direction
      ansible.builtin.assert:
        that: direction | default('forth') in ['forth', 'back']
        fail_msg: Nothing was changed. Run it with -e direction=back, or without a direction.
        quiet: true

    - name: Check that the packages overwrite no old program
      ansible.builtin.shell: |
        for program in /usr/bin/codis-*; do
            [ ! -e "$program" ] || dpkg --search "$program" 2>/dev/null ||
                rpm --query --file "$program" 2>/dev/null ||
                { echo "$program belongs to no package" >&2; exit 1; }
        done
      register: own_programs
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Stop if an old program would be overwritten
      ansible.builtin.assert:
        that: own_programs.rc == 0
        fail_msg: "{{ own_programs.stderr }}: move the old programs elsewhere, and change their units."
        quiet: true
  roles:
    - role: codis
    - role: package
      package_names: "{{ ['codis-common', 'codis-admin']
        + (['codis-fe'] if inventory_hostname in groups.web | default([]) else [])
        + (['codis-ha'] if inventory_hostname in groups.ha | default([]) else [])
        + (['codis-dashboard'] if inventory_hostname in groups.dashboards else [])
        + (['codis-proxy'] if inventory_hostname in groups.proxies else [])
        + (['codis-sentinel'] if inventory_hostname in groups.sentinels else []) }}"

- name: Before the first change
  hosts: dashboards[0]
  tags: always
  roles: [codis]
  tasks:
    - name: Check that the whole cluster works
      codis_works:
        dashboards: "{{ codis_dashboard_addresses }}"
        session_auth: "{{ codis_session_auth | codis_text | string }}"
        seconds: 10
      when: not codis_is_bare

    - name: Read the write mode
      ansible.builtin.command: codis-admin --dashboard={{ codis_dashboard_addresses }} status --output=json
      register: status
      changed_when: false
      # A warning changes the exit code, but only a missing answer leaves the mode unknown.
      failed_when: "'write_ack' not in status.stdout"
      check_mode: false
      when: not codis_is_bare and direction | default('forth') == 'back'

    - name: Check that the old programs support the write mode
      ansible.builtin.assert:
        that: (status.stdout | default('{}', true) | from_json).write_ack | default('0') != 'sync'
        fail_msg: Nothing was changed. The old programs do not support the write mode "sync", so run
          `codis-admin write-ack 0` first. A failover can then lose the last writes.
        quiet: true

    - name: Read the records
      ansible.builtin.command: >-
        codis-admin --config-dump --product={{ codis_product }}
        --{{ codis_coordinator }}={{ codis_coordinator_addresses }}
      register: records
      changed_when: false
      failed_when: false
      check_mode: false
      when: not codis_is_bare

    - name: Check that records exist
      ansible.builtin.assert:
        that: records.rc == 0
        fail_msg: "{{ records.stderr | default('') }} Set codis_product, codis_coordinator and
          codis_coordinator_addresses as in dashboard.toml. Records of Codis 3.2 in etcd have to be copied
          first: see docs/moving-from-codis.md."
        quiet: true
      when: not codis_is_bare

    - name: Create a folder for the records on this machine
      ansible.builtin.file:
        path: "{{ codis_backup_folder }}"
        state: directory
        mode: "0700"
      delegate_to: localhost
      become: false

    - name: Save the records, unless they were saved before
      ansible.builtin.copy:
        content: "{{ records.stdout | default('') }}"
        dest: "{{ codis_backup_folder }}/records-of-codis-3.2.json"
        mode: "0600"
        force: false
      delegate_to: localhost
      become: false
      when: not codis_is_bare

- name: Web page
  hosts: "{{ 'all:!all' if direction | default('forth') == 'back' else 'web' }}"
  serial: 1
  any_errors_fatal: true
  tags: fe
  roles: [codis, {role: takeover, takeover_program: codis-fe}]

# The codis-ha of Codis 3.2 removes a proxy that is down for two seconds, so it is replaced before the
# proxies and returns after them.
- name: Failover without sentinels
  hosts: "{{ 'all:!all' if direction | default('forth') == 'back' else 'ha' }}"
  serial: 1
  any_errors_fatal: true
  tags: ha
  roles: [codis, {role: takeover, takeover_program: codis-ha}]

- name: Dashboard
  hosts: "{{ 'all:!all' if direction | default('forth') == 'back' else 'dashboards' }}"
  serial: 1
  any_errors_fatal: true
  tags: dashboard
  roles: [codis, {role: takeover, takeover_program: codis-dashboard}]

- name: Proxies
  hosts: "{{ 'all:!all' if direction | default('forth') == 'back' else 'proxies' }}"
  serial: 1
  any_errors_fatal: true
  tags: proxies
  roles: [codis, {role: takeover, takeover_program: codis-proxy}]

- name: Sentinels
  hosts: sentinels
  serial: 1
  any_errors_fatal: true
  tags: sentinels
  roles: [codis, {role: takeover, takeover_program: codis-sentinel}]

- name: Proxies (rollback)
  hosts: "{{ 'proxies' if direction | default('forth') == 'back' else 'all:!all' }}"
  serial: 1
  any_errors_fatal: true
  tags: proxies
  roles: [codis, {role: takeover, takeover_program: codis-proxy}]

- name: Dashboard (rollback)
  hosts: "{{ 'dashboards' if direction | default('forth') == 'back' else 'all:!all' }}"
  serial: 1
  any_errors_fatal: true
  tags: dashboard
  roles: [codis, {role: takeover, takeover_program: codis-dashboard}]

- name: Failover without sentinels (rollback)
  hosts: "{{ 'ha' if direction | default('forth') == 'back' else 'all:!all' }}"
  serial: 1
  any_errors_fatal: true
  tags: ha
  roles: [codis, {role: takeover, takeover_program: codis-ha}]

- name: Web page (rollback)
  hosts: "{{ 'web' if direction | default('forth') == 'back' else 'all:!all' }}"
  serial: 1
  any_errors_fatal: true
  tags: fe
  roles: [codis, {role: takeover, takeover_program: codis-fe}]
