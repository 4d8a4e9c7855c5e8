# Replaces a dead host with a new machine. If its address differs, set it in inventory/hosts.yml. Then:
#
#   ansible-playbook replace-host.yml -e host=codis02 [-e old_address=10.0.10.21] [--check]
#
# `old_address` is needed only if the address differs.
- name: Check the arguments
  hosts: localhost
  roles: [codis]
  tasks:
    - name: Check that the inventory has the host
      ansible.builtin.assert:
        that: host | default('') in groups.all
        fail_msg: "run it with -e host=NAME, a name of the inventory"
        quiet: true

    - name: Check that no host of the inventory has the old address
      ansible.builtin.assert:
        that:
          - old_address | codis_is_ip
          - old_address not in groups.all | difference([host]) | map('codis_address', hostvars) | list
        fail_msg: Nothing was changed. old_address must be the IP address of the dead machine, which no other
          host of the inventory has.
        quiet: true
      when: old_address is defined

- name: Check the new machine
  hosts: "{{ host | default('none') }}"
  roles: [codis]
  tasks:
    - name: Check that the new machine answers
      ansible.builtin.ping:

- name: Coordinator
  hosts: coordinators:!{{ host | default('') }}
  roles: [codis]
  tasks:
    - name: Refuse the hosts of `init`
      ansible.builtin.import_tasks: tasks/refuse-joined.yml

    # site.yml does that too, but after the next task.
    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml
      when: codis_coordinator == 'etcd' and host in groups.coordinators

    - name: Replace the member of etcd
      codis_etcd_member:
        etcd: "{{ codis_address }}"
        auth: "{{ codis_coordinator_auth | codis_text | string }}"
        name: "{{ host }}"
        peer: "{{ host | codis_address(hostvars) }}:2380"
      register: member
      run_once: true
      when: codis_coordinator == 'etcd' and host in groups.coordinators

- name: Record that the member joins an existing cluster
  hosts: "{{ host | default('none') }}"
  roles: [codis]
  tasks:
    - name: Let etcd of this host join the other members
      ansible.builtin.set_fact:
        codis_coordinator_joins: "{{ hostvars[(groups.coordinators | difference([host]))[0]].member.joins | default(false) }}"

- name: Records of the old address
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Mark the servers, spares, sentinel and proxy of the old address for removal
      ansible.builtin.set_fact:
        product_remove_host: "{{ old_address }}"
      when: old_address is defined and old_address != host | codis_address(hostvars)

- name: Set up the new machine
  ansible.builtin.import_playbook: site.yml
