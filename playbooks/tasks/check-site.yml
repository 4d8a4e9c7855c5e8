# With `run_once` a failure stops all hosts.
- name: Check that each host has an IP address
  ansible.builtin.assert:
    that: names | length == 0
    fail_msg: "Nothing was changed. This machine finds no IP address for {{ names | join(', ') }}: set
      codis_address of each such host to the IP address by which the other hosts reach it."
    quiet: true
  vars:
    addresses: "{{ (groups.servers + groups.sentinels + (groups.coordinators | default([]) if codis_coordinator == 'etcd' else []))
      | unique | map('codis_address', hostvars) | list }}"
    names: "{{ addresses | zip(addresses | map('codis_is_ip')) | rejectattr('1') | map('first') | list }}"
  run_once: true

- name: Check the spares
  ansible.builtin.assert:
    that: faults | length == 0
    fail_msg: "Nothing was changed. codis_spares must be a list such as [codis01:6381], but {{ faults | join(', and ') }}."
    quiet: true
  vars:
    faults: "{{ codis_spare_servers | codis_spare_faults(codis_groups.values() | flatten, groups.servers) }}"
  run_once: true

- name: Check the zones
  ansible.builtin.assert:
    that: names | length == 0
    fail_msg: "Nothing was changed. codis_zone must have 1 to 63 letters, digits, `.`, `_` and `-`, and must not
      start with `.`. Correct {{ names | join(', ') }}."
    quiet: true
  vars:
    form: '[A-Za-z0-9_-][A-Za-z0-9._-]{0,62}\Z'
    names: "{{ codis_zone_addresses | reject('match', form) | list }}"
  run_once: true

- name: Check the roles of the zones
  ansible.builtin.assert:
    that: faults | length == 0
    fail_msg: "Nothing was changed. codis_standby_zones and codis_preferred_zones must be lists of different
      values of codis_zone, but {{ faults | join(', and ') }}."
    quiet: true
  vars:
    faults: "{{ codis_zone_addresses | codis_role_faults(codis_standby_zones, codis_preferred_zones) }}"
  run_once: true

- name: Check that the files can hold the passwords
  ansible.builtin.assert:
    that:
      - values | select('boolean') | list | length == 0
      - values | map('codis_text') | select('search', control) | list | length == 0
      - values | select('eq', 0) | list | length == 0
      - (codis_alerts or {}).values() | map('codis_alert_value') | select('search', control) | list | length == 0
    fail_msg: Nothing was changed. A password is a YAML boolean or zero, or a password or a value of codis_alerts has
      a line break or another control character. Put it in quotes, on one line.
    quiet: true
  vars:
    control: '[\x00-\x1f\x7f]'
    values: "{{ [codis_product_auth, codis_session_auth, codis_session_auth_previous, codis_admin_auth,
      codis_sentinel_auth, codis_proxy_sentinel_auth, codis_coordinator_auth] }}"
  run_once: true

- name: Check that a second password has a first one
  ansible.builtin.assert:
    that: codis_passwords.proxy.session_auth | codis_text | length > 0
    fail_msg: Nothing was changed. codis_session_auth_previous needs a codis_session_auth.
    quiet: true
  run_once: true
  when: codis_passwords.proxy.session_auth_previous | codis_text | length > 0

- name: Check that the passwords can change without an outage
  ansible.builtin.assert:
    that: passwords_noticed | length == 0 or codis_allow_outage | bool
    fail_msg: "Nothing was changed. Clients would get errors from the change of {{ passwords_noticed | join(', ') }}.
      No process accepts both a password and none, and a new codis_session_auth needs the old one in
      codis_session_auth_previous.
      Restore the old value, or plan an outage and run site.yml with -e codis_allow_outage=true.
      See Passwords in docs/playbooks.md."
    quiet: true
  run_once: true
  when: passwords_differ | length > 0

- name: Check that all processes can get the new passwords
  ansible.builtin.assert:
    that:
      - ansible_limit is not defined
      - ansible_play_hosts | length == ansible_play_hosts_all | length
      - not passwords_moving
    fail_msg: "Nothing was changed. To change {{ passwords_differ | join(', ') }}, all hosts must be reachable,
      --limit must not be used, and no slot may be migrating."
    quiet: true
  run_once: true
  when: passwords_differ | length > 0

- name: Check the settings of the backup timer
  when: codis_backup_schedule | codis_text | length > 0
  run_once: true
  block:
    - name: Validate the schedule with systemd
      ansible.builtin.command:
        argv: [systemd-analyze, calendar, --, "{{ codis_backup_schedule }}"]
      register: site_calendar
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Check the variables of the timer
      ansible.builtin.assert:
        that:
          - site_calendar.rc == 0 and 'never' not in site_calendar.stdout
          - codis_backup_host in groups.servers + groups.sentinels + groups.proxies + groups.dashboards + groups.web | default([])
          - codis_backup_directory is match('/')
          - codis_backup_keep | int >= 1
          - codis_backup_max_age_hours | float > 0
        fail_msg: Nothing was changed. codis_backup_schedule must be a recurring time of systemd.time(7), codis_backup_host
          a host with programs of Codis, codis_backup_directory an absolute path, and codis_backup_keep and
          codis_backup_max_age_hours positive numbers. {{ site_calendar.stderr }}
        quiet: true

- name: Check the settings of the firewall
  ansible.builtin.import_role: {name: firewall, tasks_from: check}
