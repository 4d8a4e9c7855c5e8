- name: Check that Ansible can read the passwords
  block:
    # The error of Ansible would quote the password.
    - name: Read the passwords and settings
      ansible.builtin.assert:
        that: "[codis_passwords, codis_environment, codis_alerts] | string | length > 0"
      no_log: true
  rescue:
    - name: Stop at a value that is not a valid template
      ansible.builtin.fail:
        msg: >-
          Nothing was changed. A password, codis_alerts or a codis_*_settings has an invalid template or an undefined
          variable. If a value has literal braces, write `!unsafe` before its quotes, or encrypt it with
          `ansible-vault encrypt_string`.
      any_errors_fatal: true

- name: Compare the passwords with those of the running processes
  codis_passwords:
    address: "{{ codis_address }}"
    wanted: "{{ codis_passwords }}"
  register: passwords

- name: Collect the differences of all hosts
  ansible.builtin.set_fact:
    passwords_differ: "{{ results | map(attribute='differ') | flatten | unique | sort }}"
    passwords_noticed: "{{ results | map(attribute='noticed') | flatten | unique | sort }}"
    passwords_moving: "{{ results | selectattr('moving') | list | length > 0 }}"
    proxies_run: "{{ 'codis-proxy' in results | map(attribute='units') | flatten }}"
  vars:
    results: "{{ ansible_play_hosts | map('extract', hostvars, 'passwords') | list }}"
  run_once: true
