# A server restarts if its file is newer than its process. So the file keeps its time if it differs
# only in settings that are in force already.
- name: Write the settings of server {{ server_port }}
  vars:
    server_file: /etc/codis/server/{{ server_port }}.conf
    server_in_force: "{{ (hostvars[groups.dashboards[0]].stored_settings.in_force | default({}))
      .get(inventory_hostname ~ ':' ~ server_port, []) }}"
    server_rest: "grep -viE '^({{ server_in_force | join('|') }}) ' {{ server_file }} | sha256sum"
  block:
    - name: Record the time and the other settings
      ansible.builtin.shell: "stat -c %y {{ server_file }} && {{ server_rest }}"
      register: server_before
      changed_when: false
      failed_when: false
      when: server_in_force | length > 0

    # An older file stays as it is, because a change would restart its server.
    - name: Check whether the server is new or frees lazily
      ansible.builtin.shell: "[ ! -e {{ server_file }} ] || grep -q '^# Lazy freeing' {{ server_file }}"
      register: server_lazy
      changed_when: false
      failed_when: server_lazy.rc > 1
      check_mode: false

    - name: Write the file
      ansible.builtin.template:
        src: server.conf.j2
        dest: "{{ server_file }}"
        owner: root
        group: codis
        mode: "0640"
      diff: false
      register: server_written

    - name: Keep the time if the other settings are the same
      ansible.builtin.shell: >-
        [ "$({{ server_rest }})" != '{{ server_before.stdout_lines[1] }}' ]
        || touch -d '{{ server_before.stdout_lines[0] }}' {{ server_file }}
      changed_when: false
      when: server_written is changed and server_before.stdout_lines | default([]) | length == 2
