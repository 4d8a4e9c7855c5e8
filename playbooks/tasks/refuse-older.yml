# Sets `versions_running`, and changes nothing. With `run_once` a failure stops all hosts. An earlier
# task must have dropped the hosts that are unreachable, or `any_errors_fatal` would stop at them.
- name: Read the versions of the running programs
  codis_versions: {host: "{{ inventory_hostname }}"}
  register: versions_host
  any_errors_fatal: true

# A lost host must not block a play. With `run_once`, Ansible continues only if it also ignores errors.
- name: Read those on the hosts outside this play or --limit
  codis_versions: {host: "{{ item }}"}
  delegate_to: "{{ item }}"
  loop: "{{ (groups.dashboards + groups.proxies + groups.sentinels) | difference(ansible_play_hosts_all) }}"
  register: versions_others
  ignore_unreachable: true
  ignore_errors: true
  run_once: true

- name: Collect the versions of all hosts
  ansible.builtin.set_fact:
    versions_running: "{{ (ansible_play_hosts | map('extract', hostvars, 'versions_host') | list + versions_others.results)
      | map(attribute='running', default=[]) | flatten }}"
  run_once: true

- name: Check that no running program is too old
  ansible.builtin.assert:
    that: too_old | length == 0
    fail_msg: >-
      Nothing was changed. The cluster runs programs that are older than {{ codis_last_release }}:
      {{ too_old | join(', ') }}. Upgrade it to {{ codis_last_release }} first, with the playbooks of that version,
      or stop the cluster and run upgrade.yml: see "An older cluster" in docs/upgrade.md
    quiet: true
  vars:
    too_old: "{{ versions_running | codis_older_than(codis_last_release) }}"
  run_once: true
