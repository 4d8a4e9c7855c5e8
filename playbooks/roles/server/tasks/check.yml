# Changes nothing. With `run_once` a failure stops all hosts.
- name: Check that no blank value switches off a protection
  ansible.builtin.assert:
    that: names | length == 0
    fail_msg: "Nothing was changed. codis_server_settings has no value for {{ names | join(', ') }}: remove the line,
      or write a value, such as `appendonly: \"yes\"`."
    quiet: true
  vars:
    names: "{{ codis_server_settings | default({}, true) | dict2items | selectattr('value', 'none') | map(attribute='key')
      | map('lower') | intersect(['appendonly', 'requirepass', 'masterauth', 'protected-mode']) }}"
  any_errors_fatal: true
  when: "'servers' in group_names"

- name: Check that the program can read the data of running servers
  codis_server_program: {program: "{{ codis_server_program }}", address: "{{ codis_address }}"}
  any_errors_fatal: true
  when: "'servers' in group_names"

- name: Find the servers without an append-only file
  codis_persistence: {step: inspect, address: "{{ codis_address }}", ports: "{{ codis_server_ports }}"}
  register: server_persistence
  when: "'servers' in group_names and server_appends | bool"

- name: Record those for which the inventory has no value
  ansible.builtin.set_fact:
    server_undecided: "{{ [] if 'appendonly' in codis_server_settings | default({}, true) | map('lower')
      else server_persistence.disabled | default([]) }}"

- name: Check that no default switches the append-only file on
  ansible.builtin.assert:
    that: servers | length == 0
    fail_msg: "Nothing was changed. appendonly is off at {{ servers | join(', ') }}, and codis_server_settings has no
      value for it, so the default would switch it on. Add `appendonly: \"yes\"` there to switch it on without a loss
      of data, or `appendonly: \"no\"` to leave it off, and run the play again."
    quiet: true
  vars:
    servers: "{{ ansible_play_hosts | map('extract', hostvars, 'server_undecided') | flatten }}"
  run_once: true

- name: Check that the servers can write their first append-only file
  ansible.builtin.assert:
    that: errors | length == 0
    fail_msg: "Nothing was changed. Only a running server can switch appendonly on without a loss of data.
      Start {{ errors | join(', ') }}, or set `appendonly: \"no\"` in codis_server_settings until it runs."
    quiet: true
  vars:
    errors: "{{ ansible_play_hosts | map('extract', hostvars, 'server_persistence') | map(attribute='errors', default=[]) | flatten }}"
  run_once: true
