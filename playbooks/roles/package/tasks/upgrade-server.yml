# Installs or upgrades `packages`, separated by commas, and starts no service.
- name: Find the family of the distribution
  ansible.builtin.import_tasks: family.yml

- name: Install from the distribution
  ansible.builtin.apt:
    name: "{{ packages.split(',') }}"
    state: "{{ 'present' if '=' in packages else 'latest' }}"
    update_cache: true
    install_recommends: false
    policy_rc_d: 101
  when: package_family == 'debian'

# They would take port 6379 at the next boot.
- name: Disable the services of the packages
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: false
  loop: "{{ packages.split(',') | map('regex_replace', '=.*', '') | intersect(['redis-server', 'valkey-server']) }}"
  when: package_family == 'debian' and not ansible_check_mode

- name: Install the RPMs
  ansible.builtin.command:
    argv: "{{ package_dnf + ['--best'] + packages.split(',') }}"
  changed_when: true
  when: package_family == 'redhat'
