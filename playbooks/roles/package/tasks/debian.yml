# Installs `package_debian` from the distribution, and starts no service.
- name: Check for {{ package_debian | join(', ') }}
  ansible.builtin.command: dpkg-query --show --showformat '${db:Status-Status} ${Package}\n' {{ package_debian | join(' ') }}
  register: package_debian_found
  changed_when: false
  check_mode: false
  failed_when: package_debian_found.rc > 1

- name: Install what is missing
  when: package_debian_missing | length > 0
  vars:
    package_debian_missing: "{{ package_debian | difference(package_debian_found.stdout_lines
      | select('match', 'installed ') | map('regex_replace', '^installed ', '') | list) }}"
  block:
    # A new host has no package lists, and old lists name files that the mirrors have deleted.
    - name: Install from the distribution
      ansible.builtin.apt:
        name: "{{ package_debian_missing }}"
        update_cache: true
        install_recommends: false
        policy_rc_d: 101
      when: not ansible_check_mode

    # It would take port 6379 at the next boot.
    - name: Disable the service of the package redis-server
      ansible.builtin.systemd:
        name: redis-server
        enabled: false
      when: "'redis-server' in package_debian_missing and not ansible_check_mode"

    - name: Show what would be installed from the distribution
      ansible.builtin.debug:
        msg: "{{ package_debian_missing }}"
      changed_when: true
      when: ansible_check_mode
