# Imports the server `twemproxy_server`. Writes to it wait from the end of the copy until twemproxy
# has its new settings, so these are written before the copy.
- name: Read the current settings
  ansible.builtin.slurp:
    src: "{{ twemproxy_config }}"
  register: twemproxy_current

# twemproxy chooses a server by the names in its list, so the name stays, or becomes the old address.
- name: Prepare settings with a codis-proxy in place of {{ twemproxy_server }}
  ansible.builtin.copy:
    content: "{{ twemproxy_current.content | b64decode | codis_twemproxy_replace(twemproxy_server, twemproxy_proxy) | string }}"
    dest: "{{ twemproxy_config }}.codis"
    mode: "0600"
    validate: nutcracker --test-conf --conf-file=%s
  diff: false

- name: Copy into the cluster, compare, and hold the writes of {{ twemproxy_server }}
  codis_run:
    cmd: sh -c {{ twemproxy_script | quote }} from-twemproxy copy {{ twemproxy_server }}
    env: "{{ codis_environment | combine(twemproxy_environment) }}"
  delegate_to: "{{ groups.dashboards[0] }}"
  run_once: true
  register: twemproxy_copy

- name: Restart twemproxy with the new settings
  ansible.builtin.shell: |
    file={{ twemproxy_config | quote }}
    cat "$file.codis" >"$file" && systemctl restart {{ twemproxy_service | quote }} && rm "$file.codis"
  register: twemproxy_restart
  changed_when: true
  # If one of them fails, the server must refuse writes all the more.
  failed_when: false
  ignore_unreachable: true

- name: Disable writes on {{ twemproxy_server }}
  codis_run:
    cmd: sh -c {{ twemproxy_script | quote }} from-twemproxy end {{ twemproxy_server }}
    env: "{{ twemproxy_environment }}"
  delegate_to: "{{ groups.dashboards[0] }}"
  run_once: true

- name: Check that twemproxy has restarted
  ansible.builtin.assert:
    that: twemproxy_restart.rc | default(1) == 0
    fail_msg: "{{ inventory_hostname }} still uses {{ twemproxy_server }}, which refuses writes. Run the play again
      when this is repaired: {{ twemproxy_restart.stderr | default(twemproxy_restart.msg) }}"
    quiet: true
  when: not ansible_check_mode

- name: Show the comparison
  ansible.builtin.debug:
    var: twemproxy_copy.stdout_lines
  run_once: true
  when: not ansible_check_mode
