# Injects a fault while clients write, and checks that no acknowledged write is
# lost and that writes resume in time.
#
#   ansible-playbook drill.yml [-e fault=kill] [-e group=1]
#
#   fault=kill        the master of the group is killed
#   fault=freeze      it hangs for 10 s
#   fault=network     its host is cut off from all others for 10 s, except for ssh
#   fault=switchover  a planned switchover to a replica
- name: Find the master
  hosts: dashboards[0]
  vars_files: [vars/drill.yml]
  roles: [codis]
  tasks:
    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Check that the cluster is healthy
      codis_groups: {require: healthy, seconds: 0, env: "{{ codis_environment }}"}
      register: drill_status

    - name: Check the arguments
      ansible.builtin.assert:
        that:
          - fault in ['kill', 'freeze', 'network', 'switchover']
          - drill_servers | length > 1
          - drill_servers[0].split(':')[0] in drill_addresses
          - ansible_limit is not defined
        fail_msg: Nothing was changed. `fault` must be kill, freeze, network or switchover, and `group` a group with
          a replica on hosts of the inventory. Do not use --limit.
        quiet: true

    - name: Identify the master and its host
      ansible.builtin.set_fact:
        drill_master: "{{ drill_servers[0] }}"
        drill_host: "{{ groups.servers[drill_addresses.index(drill_servers[0].split(':')[0])] }}"

    - name: Install nftables on the host of the master
      ansible.builtin.include_role:
        name: package
        tasks_from: distribution
        apply: {delegate_to: "{{ drill_host }}"}
      vars:
        package_debian: [nftables]
        package_redhat: [nftables]
      when: fault == 'network'

    - name: Copy the clients
      ansible.builtin.copy:
        src: load.py
        dest: /var/cache/codis/
        mode: "0755"

    - name: Write through all proxies
      codis_run:
        cmd: /var/cache/codis/load.py {{ drill_seconds }} {{ groups.proxies | map('codis_address', hostvars)
          | map('regex_replace', '^', 'rediss://' if codis_tls | bool else '')
          | map('regex_replace', '$', ':19443' if codis_tls | bool else ':19000') | join(' ') }}
        env: {CODIS_SESSION_AUTH: "{{ codis_session_auth | codis_text | string }}"}
      async: 300
      poll: 0
      register: drill_load
      changed_when: false
      when: not ansible_check_mode

    - name: Switch over to a replica
      codis_run:
        cmd: codis-admin --promote-server --gid={{ group }} --addr={{ drill_servers[1] }}
        env: "{{ codis_environment }}"
      when: fault == 'switchover'

- name: Fault
  hosts: servers
  vars_files: [vars/drill.yml]
  roles: [codis]
  tasks:
    - name: Inject the fault
      ansible.builtin.shell: "{{ drill_faults[fault] }}" # noqa command-instead-of-shell
      changed_when: true
      vars:
        drill_address: "{{ hostvars[groups.dashboards[0]].drill_master }}"
        drill_unit: codis-server@{{ drill_address.split(':')[1] }}
      when: fault != 'switchover' and drill_address.split(':')[0] == codis_address

- name: Result
  hosts: dashboards[0]
  vars_files: [vars/drill.yml]
  roles: [codis]
  tasks:
    - name: Wait for the clients, which read everything back
      ansible.builtin.async_status:
        jid: "{{ drill_load.ansible_job_id }}"
      register: drill_end
      until: drill_end is finished
      changed_when: false
      retries: 300
      delay: 1
      when: not ansible_check_mode

    - name: Show what clients saw
      ansible.builtin.debug:
        var: drill_result
      when: not ansible_check_mode

    - name: Check for lost writes and downtime
      ansible.builtin.assert:
        that:
          - drill_result.lost | length == 0
          - drill_result.pause_ms < drill_pause_max_ms | int
        fail_msg: "{{ drill_result.lost | length }} acknowledged writes lost, no write for {{ drill_result.pause_ms }} ms"
        success_msg: no acknowledged write lost, no write for {{ drill_result.pause_ms }} ms at most
      when: not ansible_check_mode

    - name: Wait until the cluster is healthy again
      codis_groups: {require: healthy, sync_seconds: "{{ codis_sync_seconds }}", env: "{{ codis_environment }}"}
      when: not ansible_check_mode

- name: Check that the cluster serves
  ansible.builtin.import_playbook: verify.yml
