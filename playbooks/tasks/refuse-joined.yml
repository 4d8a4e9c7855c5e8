# A play would overwrite the files that `codis-admin join` has written.
- name: Look for the record of `join`
  ansible.builtin.command: ls /etc/codis/joined.json
  register: joined_record
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that the host is not one of `init`
  any_errors_fatal: true
  ansible.builtin.assert:
    that: joined_record.rc != 0
    fail_msg: Nothing was changed. This host belongs to a cluster of `codis-admin init`, which the plays
      cannot manage. Change that cluster with `codis-admin deploy`, or take the host out of the inventory.
    quiet: true
