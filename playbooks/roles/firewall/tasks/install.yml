- name: Install nftables
  ansible.builtin.include_role: {name: package, tasks_from: distribution}
  vars:
    package_debian: [nftables]
    package_redhat: [nftables]

# sudo drops this variable.
- name: Read the port of this ssh connection
  ansible.builtin.command: printenv SSH_CONNECTION
  become: false
  vars: {ansible_become: false}
  register: firewall_connection
  changed_when: false
  failed_when: false
  check_mode: false

- name: Find the ports of sshd and of running servers
  codis_ports:
  register: firewall_listening

- name: Write the rules
  ansible.builtin.template:
    src: rules.nft.j2
    dest: "{{ firewall_file }}"
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  register: firewall_rules

- name: Create a folder for settings of nftables.service
  ansible.builtin.file: {path: "{{ firewall_units['nftables.conf'] | dirname }}", state: directory, mode: "0755"}

- name: Write the units that load them
  ansible.builtin.copy:
    src: "{{ item.key }}"
    dest: "{{ item.value }}"
    mode: "0644"
  loop: "{{ firewall_units | dict2items }}"

# Always, since an earlier run may have stopped between writing and loading them.
- name: Load the rules
  ansible.builtin.systemd:
    name: codis-firewall
    enabled: true
    state: reloaded
    daemon_reload: true
  changed_when: firewall_rules is changed or not firewall_listening.loaded
  when: not ansible_check_mode

- name: Configure firewalld
  ansible.builtin.import_tasks: firewalld.yml
  when: firewall_listening.firewalld

- name: Check the rules
  when: not ansible_check_mode
  block:
    - name: Record the ports of this host
      ansible.builtin.set_fact:
        firewall_targets: "{{ firewall_ports | map('string') | map('regex_replace', '^', codis_address ~ ':') | list }}"

    # Connections that exist are not filtered, so only new ones show a wrong rule.
    - name: Check that this host reaches the ports of the others
      codis_ports:
        reach: "{{ ansible_play_hosts | map('extract', hostvars, 'firewall_targets') | flatten }}"
