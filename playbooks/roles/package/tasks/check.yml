# Changes nothing, and uses no module of these playbooks: they need Python 3.9.
- name: Find the family of the distribution
  ansible.builtin.import_tasks: family.yml

- name: Check a host of the Red Hat family
  when: package_family == 'redhat'
  any_errors_fatal: true
  block:
    - name: Check that the host needs no package that only Debian has
      ansible.builtin.assert:
        that: group_names | intersect(['coordinators', 'monitoring']) | length == 0
        fail_msg: Nothing was changed. The plays install etcd, ZooKeeper and Prometheus only from
          Debian's packages. Use Debian hosts in the groups `coordinators` and `monitoring`, or
          leave them empty and set codis_coordinator_addresses to a coordinator of your own.
        quiet: true

    - name: Read the version of Python
      ansible.builtin.command: /usr/bin/python3 --version
      register: package_python
      changed_when: false
      check_mode: false

    - name: Check the version of Python
      ansible.builtin.assert:
        that: package_python.stdout.split() | last is version('3.9', '>=')
        fail_msg: Nothing was changed. /usr/bin/python3 is {{ package_python.stdout }}, and the
          plays need 3.9 or newer. On version 8, run `dnf install python39` and
          `alternatives --set python3 /usr/bin/python3.9`.
        quiet: true
