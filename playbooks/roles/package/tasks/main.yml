- name: Find the family of the distribution
  ansible.builtin.import_tasks: family.yml

- name: Read the installed versions
  ansible.builtin.command: "{{ package_format.query }}"
  register: package_installed
  changed_when: false
  check_mode: false
  # Without any such package the exit code of dpkg-query is 1.
  failed_when: package_installed.rc > 1

- name: Compare the versions
  ansible.builtin.set_fact:
    package_missing: "{{ (package_wanted or package_names)
      | difference(package_now if package_wanted else package_now | map('regex_replace', '_.*', '')) }}"

- name: Check that each package is available
  ansible.builtin.assert:
    that: package_wanted | length == package_names | length
    fail_msg: "{{ package_folder }} has {{ package_wanted }}, but one of each is needed of
      {{ package_names }}: run `make packages`, put the .{{ package_format.extension }} files
      there, or set codis_packages"
    quiet: true
  when: codis_packages | length > 0

# Without a folder, the installed packages stay.
- name: Refuse older packages
  ansible.builtin.import_tasks: refuse-older.yml
  vars: {package_versions: "{{ package_wanted or package_now }}"}

- name: Install the dependencies
  ansible.builtin.include_tasks: "{{ package_family }}.yml"
  vars:
    package_debian: "{{ package_needed }}"
    package_redhat: "{{ package_needed }}"
  when: package_needed | length > 0

- name: Check the server
  ansible.builtin.include_tasks: server.yml
  when: package_family == 'redhat' and 'codis-server' in package_names and not ansible_check_mode

- name: Install
  when: package_missing | length > 0
  block:
    - name: Update the package lists
      ansible.builtin.apt:
        update_cache: true
      when: package_family == 'debian' and codis_packages | length == 0 and not ansible_check_mode

    - name: Read the version that the repositories offer
      ansible.builtin.command: "{{ package_format.offered }}"
      register: package_offered
      changed_when: false
      check_mode: false
      # The installation reports a missing package.
      failed_when: false
      when: codis_packages | length == 0

    - name: Refuse older packages of a repository
      ansible.builtin.import_tasks: refuse-older.yml
      vars:
        package_versions: "{{ package_offered.stdout_lines | default([]) | select('match', 'Version: ')
          | map('replace', 'Version: ', 'codis-common_') | list }}"

    - name: Create a folder for the packages
      ansible.builtin.file:
        path: /var/cache/codis
        state: directory
        mode: "0755"
      when: codis_packages | length > 0

    - name: Copy the packages
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /var/cache/codis/
        mode: "0644"
      loop: "{{ package_files }}"
      loop_control:
        label: "{{ item | basename }}"
      when: not ansible_check_mode

    # All at once, as they need each other in the same version: the module takes one file.
    - name: Install the packages
      ansible.builtin.command:
        argv: "{{ package_apt + package_arguments }}"
      environment: {DEBIAN_FRONTEND: noninteractive}
      changed_when: true
      when: package_family == 'debian'

    - name: Install the RPMs
      ansible.builtin.command:
        argv: "{{ package_dnf + package_arguments }}"
      changed_when: true
      when: package_family == 'redhat'

    - name: Show what would be installed
      ansible.builtin.debug:
        var: package_missing
      changed_when: true
      when: ansible_check_mode

# Without the programs a check can compare nothing else of this host.
- name: Record whether the host has no programs yet
  ansible.builtin.set_fact:
    codis_is_bare: "{{ ansible_check_mode and package_installed.stdout | length == 0 }}"

- name: Configure the dashboard addresses for codis-admin
  ansible.builtin.lineinfile:
    path: /etc/environment
    regexp: ^CODIS_DASHBOARD=
    line: CODIS_DASHBOARD={{ codis_dashboard_addresses }}
    create: true
    mode: "0644"
