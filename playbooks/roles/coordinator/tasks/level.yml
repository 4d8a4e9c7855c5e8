# Brings all members to `coordinator_level`.

# Before any file changes, so that the members find each other whichever of them restart.
- name: Announce the new peer URL beside the old one
  codis_etcd_member:
    etcd: "{{ codis_address }}"
    auth: "{{ codis_coordinator_auth | codis_text | string }}"
    step: add_url
    peer: "{{ coordinator_peer_scheme }}://{{ codis_address }}:2380"
  throttle: 1
  when: codis_coordinator == 'etcd' and coordinator_level in [1, 2] and coordinator_step > 0

- name: Write its settings
  ansible.builtin.template:
    src: "{{ item.key }}.j2"
    dest: "{{ item.value }}"
    mode: "0644"
  loop: "{{ coordinator.files | dict2items }}"

- name: Write a unit that runs ZooKeeper in the foreground
  ansible.builtin.copy:
    src: zookeeper.service
    dest: /etc/systemd/system/
    mode: "0644"
  register: coordinator_foreground
  when: codis_coordinator == 'zookeeper'

# systemd must stop a running process by the unit that started it, so before the reload.
- name: Switch to the new unit, one member at a time # noqa command-instead-of-module no-handler
  ansible.builtin.shell: |
    systemctl stop zookeeper && systemctl daemon-reload && systemctl enable --now zookeeper &&
        timeout 60 bash -c 'until : 2>/dev/null <>/dev/tcp/127.0.0.1/2181; do sleep 0.5; done'
  throttle: 1
  changed_when: true
  when: coordinator_foreground is changed

- name: Let a new member join the others at its first start
  ansible.builtin.command: systemctl set-environment ETCD_INITIAL_CLUSTER_STATE=existing # noqa command-instead-of-module
  changed_when: false
  when: codis_coordinator_joins | default(false)

# All hosts at once: the first start waits for most members.
- name: Start the coordinator
  ansible.builtin.systemd:
    name: "{{ coordinator.service }}"
    enabled: true
    state: started
    daemon_reload: "{{ coordinator_unit.changed }}"

- name: Restore the configured start mode
  ansible.builtin.command: systemctl unset-environment ETCD_INITIAL_CLUSTER_STATE # noqa command-instead-of-module
  changed_when: false
  when: codis_coordinator_joins | default(false)

- name: Restart the coordinator with the new settings, one member at a time
  codis_coordinator:
    kind: "{{ codis_coordinator }}"
    address: "{{ codis_address }}"
    members: "{{ groups.coordinators | map('codis_address', hostvars) | list }}"
    files: "{{ coordinator.files.values() | list + (coordinator.tls_files if coordinator_level > 0 else []) }}"
  throttle: 1

- name: Wait until it serves
  codis_coordinator:
    kind: "{{ codis_coordinator }}"
    address: "{{ codis_address }}"
    tls: "{{ coordinator_level > 0 }}"

- name: Withdraw the old peer URL
  codis_etcd_member:
    etcd: "{{ codis_address }}"
    auth: "{{ codis_coordinator_auth | codis_text | string }}"
    step: set_url
    peer: "{{ coordinator_peer_scheme }}://{{ codis_address }}:2380"
  throttle: 1
  when: codis_coordinator == 'etcd' and coordinator_level in [1, 2] and not ansible_check_mode
