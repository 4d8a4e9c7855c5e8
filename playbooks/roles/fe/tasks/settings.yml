- name: Set up the users
  when: codis_web_users | length > 0
  block:
    - name: Check that the dashboards have a password
      ansible.builtin.assert:
        that: codis_admin_auth | codis_text | length > 0 and 'codis' not in codis_web_users
        fail_msg: "codis_web_users needs codis_admin_auth, or anybody could call the dashboards directly.
          The name `codis` is reserved for Prometheus."
        quiet: true

    - name: Write the users
      codis_web_users:
        path: /etc/codis/fe-users
        users: "{{ codis_web_users | combine({'codis': {'password': codis_admin_auth, 'role': 'viewer'}}) }}"

- name: Write the options
  ansible.builtin.template:
    src: defaults.j2
    dest: /etc/default/codis-fe
    owner: root
    group: codis
    mode: "0640"
  diff: false
