# Not started by the package: an etcd that started alone never joins the others.
- name: Install the coordinator
  ansible.builtin.include_role: {name: package, tasks_from: debian}
  vars:
    package_debian: "{{ coordinator.packages }}"

- name: Write its settings
  ansible.builtin.template:
    src: "{{ item.key }}.j2"
    dest: "{{ item.value }}"
    mode: "0644"
  loop: "{{ coordinator.files | dict2items }}"
  register: coordinator_settings

- name: Create a folder for settings of its unit
  ansible.builtin.file:
    path: /etc/systemd/system/{{ coordinator.service }}.service.d
    state: directory
    mode: "0755"

# After a power cut the address of the host may come later than the start.
- name: Restart the coordinator whenever it fails
  ansible.builtin.copy:
    dest: /etc/systemd/system/{{ coordinator.service }}.service.d/codis.conf
    content: |
      # Written by the playbook `site.yml`.
      [Unit]
      After=network-online.target
      Wants=network-online.target
      StartLimitIntervalSec=0
      [Service]
      Restart=always
      RestartSec=1
    mode: "0644"
  register: coordinator_unit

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
  register: coordinator_started

- name: Restore the configured start mode
  ansible.builtin.command: systemctl unset-environment ETCD_INITIAL_CLUSTER_STATE # noqa command-instead-of-module
  changed_when: false
  when: codis_coordinator_joins | default(false)

- name: Restart the coordinator with the new settings, one member at a time
  ansible.builtin.systemd:
    name: "{{ coordinator.service }}"
    state: restarted
  throttle: 1
  when: coordinator_settings is changed and coordinator_started is not changed and coordinator_foreground is not changed

- name: Wait until it accepts connections
  ansible.builtin.wait_for:
    host: "{{ codis_address }}"
    port: "{{ codis_coordinator_port | int }}"
    timeout: 60
  when: not ansible_check_mode
