# Puts a new machine in the place of a dead host. Give inventory/hosts.yml the address of the new machine,
# if it has another one, and then:
#
#   ansible-playbook replace-host.yml -e host=codis02 [-e old_address=10.0.10.21] [--check]
#
# `old_address` is needed only if the address is another one.
- name: Check the arguments
  hosts: localhost
  roles: [codis]
  tasks:
    - name: Check that the inventory has the host
      ansible.builtin.assert:
        that: host | default('') in groups.all
        fail_msg: "run it with -e host=NAME, a name of the inventory"
        quiet: true

- name: Coordinator
  hosts: coordinators:!{{ host | default('') }}
  roles: [codis]
  tasks:
    - name: Replace the member of etcd
      codis_etcd_member:
        etcd: "{{ codis_address }}:2379"
        name: "{{ host }}"
        peer: http://{{ host | codis_address(hostvars) }}:2380
      register: member
      run_once: true
      when: codis_coordinator == 'etcd' and host in groups.coordinators

- name: Remember that it joins a cluster
  hosts: "{{ host | default('none') }}"
  roles: [codis]
  tasks:
    - name: Let etcd of this host join the other members
      ansible.builtin.set_fact:
        codis_coordinator_joins: "{{ hostvars[(groups.coordinators | difference([host]))[0]].member.joins | default(false) }}"

- name: Set up the new machine
  ansible.builtin.import_playbook: site.yml

- name: Records of the old address
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Remove the servers, sentinel and proxy that had it
      codis_product:
        dashboards: "{{ codis_dashboard_addresses }}"
        admin_auth: "{{ codis_admin_auth | codis_text | string }}"
        remove_host: "{{ old_address }}"
      when: old_address is defined

- name: Check that the product serves
  ansible.builtin.import_playbook: verify.yml
