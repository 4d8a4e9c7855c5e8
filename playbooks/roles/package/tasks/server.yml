# The RPM requires no server, and the default Redis of version 8 is too old.
- name: Read the version of the server
  ansible.builtin.shell: '"$(command -v redis-server || command -v valkey-server)" --version'
  register: package_server
  changed_when: false
  failed_when: false

- name: Check the version of the server
  ansible.builtin.assert:
    that: found is version('6.2', '>=')
    fail_msg: "Redis 6.2 or newer, or Valkey, is needed, but this host has
      {{ package_server.stdout or 'neither' }}. On version 8, run `dnf module switch-to redis:6`.
      Elsewhere, name another package in codis_redhat_server."
    quiet: true
  vars:
    found: "{{ package_server.stdout | regex_findall('v=([0-9.]+)') | first | default('0') }}"
