- name: Check that the coordinators answer
  codis_run:
    cmd: codis-admin --dashboard-list {{ restore_store }}
    reads_only: true
    env: "{{ codis_environment }}"
  run_once: true

- name: Check that the records are valid
  codis_run:
    cmd: codis-admin --config-restore=- --product={{ codis_product }} {{ restore_store }}
    stdin: "{{ lookup('ansible.builtin.file', restore_file) | string }}"
    reads_only: true
    env: "{{ codis_environment }}"
  run_once: true

# It fails for a product without records.
- name: Read the current records
  codis_run:
    cmd: codis-admin --config-dump --product={{ codis_product }} {{ restore_store }}
    reads_only: true
    env: "{{ codis_environment }}"
  register: restore_present
  failed_when: false
  run_once: true

- name: Ask whether the dashboard leads
  codis_ask:
    address: "{{ codis_address }}:18080"
    path: /topom/leader
    password: "{{ codis_admin_auth | codis_text | string }}"
  register: restore_leader
  failed_when: false
  check_mode: false

# After an interrupted restore there are records, but no dashboard leads.
- name: Check that the cluster has lost its records
  ansible.builtin.assert:
    that: not (present.group | default([]) or present.proxy | default([])) or leaders | length == 0
    fail_msg: Nothing was changed. The coordinators have records of {{ codis_product }}, and a dashboard
      serves them. Use what=records only after the records are lost.
    quiet: true
  vars:
    present: "{{ restore_present.stdout | from_json if restore_present.rc == 0 else {} }}"
    leaders: "{{ ansible_play_hosts | map('extract', hostvars, 'restore_leader')
      | map(attribute='json.leading', default=false) | select | list }}"
  run_once: true

- name: Stop the dashboards, which would overwrite the records
  ansible.builtin.systemd:
    name: codis-dashboard
    state: stopped

- name: Write the records
  codis_run:
    cmd: codis-admin --config-restore=- --confirm --product={{ codis_product }} {{ restore_store }}
    stdin: "{{ lookup('ansible.builtin.file', restore_file) | string }}"
    env: "{{ codis_environment }}"
  register: restore_written
  # The dashboards start in any case.
  failed_when: false
  run_once: true

- name: Start the dashboards
  ansible.builtin.systemd:
    name: codis-dashboard
    state: started

- name: Check that the records were written
  ansible.builtin.assert:
    that: restore_written.rc | default(1) == 0
    fail_msg: "{{ restore_written.stderr | default(restore_written.msg | default('')) }}"
    quiet: true
  run_once: true
