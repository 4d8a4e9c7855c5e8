# Installs `package_redhat` from the distribution, whose packages start no service.
- name: Check for {{ package_redhat | join(', ') }} # noqa command-instead-of-module
  ansible.builtin.command:
    argv: "{{ ['rpm', '--query', '--whatprovides'] + package_redhat }}"
  register: package_redhat_found
  changed_when: false
  check_mode: false
  failed_when: false
  when: package_redhat | length > 0

# Not the module dnf, which needs the distribution's own Python: that of version 8 is too old.
- name: Install what is missing from the distribution
  ansible.builtin.command:
    argv: "{{ package_dnf + package_redhat }}"
  changed_when: true
  when: package_redhat_found.rc | default(0) != 0 and not ansible_check_mode

- name: Show what is missing from the distribution
  ansible.builtin.debug:
    msg: "{{ package_redhat_found.stdout_lines | select('match', 'no package') | list }}"
  changed_when: true
  when: package_redhat_found.rc | default(0) != 0 and ansible_check_mode
