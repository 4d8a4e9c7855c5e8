# Adds new Redis servers to the product and migrates an even share of the slots to them.
#
# Add the hosts to inventory/hosts.yml, if they are new, and the group to `codis_groups`. Then:
#
#   ansible-playbook add-group.yml [--check]
- name: Set up the new hosts and servers
  ansible.builtin.import_playbook: site.yml

- name: Slots
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Rebalance the slots without interrupting clients
      codis_rebalance: {env: "{{ codis_environment }}"}
      register: rebalance

    - name: Show the number of migrated slots
      ansible.builtin.debug:
        msg: "{{ rebalance.slots }} slots migrate"

- name: Check that the product serves
  ansible.builtin.import_playbook: verify.yml
