# An upgrade must not change the file, which would restart the dashboard.
- name: Check whether the dashboard has been set up with the default timeout of failovers
  ansible.builtin.shell: |
    ! grep -qs '^sentinel_failover_timeout *=' /etc/codis/dashboard.toml &&
      { grep -qs '^# Written by the playbook' /etc/codis/dashboard.toml || systemctl is-enabled --quiet codis-dashboard; }
  register: dashboard_keeps_timeout
  changed_when: false
  failed_when: false
  check_mode: false

- name: Write the settings
  ansible.builtin.template:
    src: dashboard.toml.j2
    dest: /etc/codis/dashboard.toml
    owner: root
    group: codis
    mode: "0640"
    validate: codis-dashboard --config=%s --check-config
  diff: false

- name: Write the options
  ansible.builtin.copy:
    dest: /etc/default/codis-dashboard
    content: |
      # Written by the playbook `site.yml`.
      OPTIONS="--host-admin={{ codis_address }}:18080"
    mode: "0644"

- name: Write the password for codis-admin
  ansible.builtin.copy:
    dest: /etc/codis/admin-auth
    content: "{{ codis_admin_auth | string }}\n"
    owner: root
    group: codis
    mode: "0640"
  diff: false
  when: codis_admin_auth | codis_text | length > 0

- name: Point codis-admin at the password file
  ansible.builtin.lineinfile:
    path: /etc/environment
    regexp: ^CODIS_ADMIN_AUTH_FILE=/etc/codis/admin-auth$
    line: CODIS_ADMIN_AUTH_FILE=/etc/codis/admin-auth
    state: "{{ 'present' if codis_admin_auth else 'absent' }}"
