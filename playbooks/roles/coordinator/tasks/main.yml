- name: Read the level of TLS that the member has
  ansible.builtin.shell: |
    if grep -qs '^# Written by the playbook' {{ coordinator_file }}; then
        grep -oP '^# TLS level \K[1-3]$' {{ coordinator_file }} || echo 0
    elif systemctl --quiet is-active {{ coordinator.service }}; then
        echo 0
    fi
  register: coordinator_found
  changed_when: false
  check_mode: false

# Not started by the package: an etcd that started alone never joins the others.
- name: Install the coordinator
  ansible.builtin.include_role: {name: package, tasks_from: debian}
  vars:
    package_debian: "{{ coordinator.packages }}"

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

# No member may continue after another has failed: see the levels in vars/main.yml.
- name: Configure the members
  any_errors_fatal: true
  block:
    - name: Install the certificates
      ansible.builtin.include_role: {name: tls, tasks_from: files}
      vars:
        tls_folder: "{{ coordinator_tls_folder }}"
        tls_group: "{{ coordinator.service }}"
      when: codis_tls | bool

    - name: Check for certificates
      ansible.builtin.stat:
        path: "{{ coordinator_tls_folder }}/host.pem"
        get_checksum: false
      register: coordinator_certificate

    - name: Add the libraries that ZooKeeper needs for TLS
      ansible.builtin.lineinfile:
        path: /etc/default/zookeeper
        line: "{{ coordinator_netty }}"
        create: true
        mode: "0644"
      when: codis_coordinator == 'zookeeper' and codis_tls | bool

    - name: Apply each level
      ansible.builtin.include_tasks: level.yml
      loop: "{{ coordinator_levels }}"
      loop_control: {loop_var: coordinator_level, index_var: coordinator_step}

- name: Remove what TLS needed
  when: coordinator_wanted | int == 0 and coordinator_certificate.stat.exists
  block:
    - name: Remove the libraries from ZooKeeper's class path
      ansible.builtin.lineinfile:
        path: /etc/default/zookeeper
        line: "{{ coordinator_netty }}"
        state: absent
      when: codis_coordinator == 'zookeeper'

    - name: Remove the certificates
      ansible.builtin.file:
        path: "{{ coordinator_tls_folder }}"
        state: absent
