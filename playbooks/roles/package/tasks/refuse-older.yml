# Takes `package_versions`, whose items have the form NAME_VERSION.
- name: Check that the packages are not too old
  ansible.builtin.assert:
    that: too_old | length == 0
    fail_msg: >-
      No package of Codis HA was installed. This host would have packages that are older than
      {{ codis_last_release }}: {{ too_old | join(', ') }}. Set codis_packages to a folder with newer ones:
      see "An older cluster" in docs/upgrade.md
    quiet: true
  vars:
    too_old: "{{ package_versions | codis_older_than(codis_last_release) }}"
  any_errors_fatal: true
