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
    passwords_old_proxy: "{{ results | selectattr('old') | list | length > 0 }}"
    proxies_run: "{{ 'codis-proxy' in results | map(attribute='units') | flatten }}"
  vars:
    results: "{{ ansible_play_hosts | map('extract', hostvars, 'passwords') | list }}"
  run_once: true
