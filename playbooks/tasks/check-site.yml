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

- name: Check that the files can hold the passwords
  ansible.builtin.assert:
    that:
      - values | select('boolean') | list | length == 0
      - values | map('codis_text') | select('search', control) | list | length == 0
      - not codis_alerts or codis_sentinel_auth | codis_alert_value is string
    fail_msg: Nothing was changed. A password is a YAML boolean, or has a line break or another control
      character. Put it in quotes, on one line.
    quiet: true
  vars:
    control: '[\x00-\x1f\x7f]'
    values: "{{ [codis_product_auth, codis_session_auth, codis_admin_auth, codis_sentinel_auth, codis_coordinator_auth] }}"
  run_once: true

- name: Check that the passwords can change without an outage
  ansible.builtin.assert:
    that: noticed | length == 0 or codis_allow_outage | bool
    fail_msg: "Nothing was changed. Clients would get errors from the change of {{ noticed | join(', ') }}:
      a proxy accepts only one password, and servers and sentinels cannot accept both a password and none.
      Restore the old value, or plan an outage and run site.yml with -e codis_allow_outage=true.
      See Passwords in docs/playbooks.md."
    quiet: true
  vars:
    noticed: "{{ (passwords_differ | intersect(['codis_session_auth']) + passwords_switched)
      | difference(['codis_admin_auth']) }}"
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
