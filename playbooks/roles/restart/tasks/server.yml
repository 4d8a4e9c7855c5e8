# Restarts one Redis server if it has the role `restart_role`. A master first hands over to a replica.
# A spare or a replaced server is in no group, and so has no link or membership to wait for.
- name: Read the role
  codis_ask:
    address: "{{ codis_address }}:{{ restart_unit.split('@')[1] }}"
    info: replication
    password: "{{ codis_product_auth | codis_text | string }}"
  register: restart_replication
  failed_when: restart_replication is failed and not ansible_check_mode

- name: Restart {{ restart_unit }}
  when: "'role:' ~ restart_role in restart_replication.content"
  vars:
    restart_address: "{{ codis_address }}:{{ restart_unit.split('@')[1] }}"
    restart_servers: "{{ restart_status.servers | default([]) }}"
    restart_group: "{{ restart_servers | selectattr('server', 'eq', restart_address) | map(attribute='group') | list }}"
    restart_peers: "{{ restart_servers | selectattr('group', 'in', restart_group) | list }}"
    restart_successor: "{{ restart_peers | selectattr('server', 'eq', restart_address) | map(attribute='successor') | join }}"
    restart_others: "{{ restart_peers | rejectattr('zone_role', 'eq', 'standby')
      | map(attribute='server') | reject('eq', restart_address) | list }}"
  block:
    - name: Wait until all groups are in sync, and another server has the data on disk
      codis_groups:
        require: "{{ 'nothing' if ansible_check_mode else 'sync' }}"
        stopping: "{{ omit if ansible_check_mode else restart_address }}"
        seconds: "{{ 0 if ansible_check_mode else 60 }}"
        sync_seconds: "{{ 0 if ansible_check_mode else codis_sync_seconds }}"
        env: "{{ codis_environment }}"
      register: restart_status
      failed_when: restart_status is failed and not ansible_check_mode

    # The dashboard moves no master out of a preferred zone. Its unit then hands over when it stops.
    - name: Hand over to a replica
      codis_promote:
        group: "{{ restart_group[0] }}"
        server: "{{ restart_successor }}"
        env: "{{ codis_environment }}"
      # A spare may have joined a group since its role was read.
      when: restart_role == 'master' and restart_successor | length > 0

    # The switchover may have started a full sync of the only other server that had its file.
    - name: Wait until another server still has the data on disk
      codis_groups:
        require: nothing
        stopping: "{{ restart_address }}"
        sync_seconds: "{{ codis_sync_seconds }}"
        env: "{{ codis_environment }}"
      when: restart_role == 'master' and restart_others | length > 1 and not ansible_check_mode

    - name: Let a server without another copy save its data
      codis_persistence: {step: save, address: "{{ codis_address }}", ports: ["{{ restart_unit.split('@')[1] }}"]}
      register: restart_saved
      when: restart_others | length == 0 and not ansible_check_mode

    - name: Restart it
      ansible.builtin.systemd:
        name: "{{ restart_unit }}"
        state: restarted

    - name: Wait until it has the data of its master
      codis_groups:
        require: nothing
        linked: "{{ restart_address }}"
        seconds: 120
        sync_seconds: "{{ codis_sync_seconds }}"
        env: "{{ codis_environment }}"
      when: not ansible_check_mode

    - name: Read its priority
      codis_ask:
        address: "{{ codis_address }}:{{ restart_unit.split('@')[1] }}"
        info: replication
        password: "{{ codis_product_auth | codis_text | string }}"
      register: restart_link
      until: restart_link is succeeded
      retries: 5
      delay: 1
      when: not ansible_check_mode

    - name: Delete a snapshot that was only for the restart
      ansible.builtin.file: {path: "{{ restart_saved.snapshots[0] }}", state: absent}
      when: restart_saved.snapshots | default([]) | length > 0

    - name: Wait until it is in the in-sync set
      codis_groups:
        require: nothing
        member: "{{ restart_address }}"
        seconds: 120
        sync_seconds: "{{ codis_sync_seconds }}"
        env: "{{ codis_environment }}"
      when: not ansible_check_mode and 'slave_priority:0' not in restart_link.content

    - name: Mark it as restarted
      ansible.builtin.set_fact:
        codis_stale_units: "{{ codis_stale_units | difference([restart_unit]) }}"
