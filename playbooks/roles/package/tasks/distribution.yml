# Installs `package_debian` or `package_redhat` from the distribution, and starts no service.
- name: Find the family of the distribution
  ansible.builtin.import_tasks: family.yml

- name: Install from Debian
  ansible.builtin.import_tasks: debian.yml
  when: package_family == 'debian'

- name: Install from the Red Hat family
  ansible.builtin.import_tasks: redhat.yml
  when: package_family == 'redhat'
