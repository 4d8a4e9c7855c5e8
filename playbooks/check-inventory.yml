# Ansible exits with 0 when a play matches no host, as it does without an inventory.
- name: Check the inventory
  hosts: localhost
  gather_facts: false
  tags: always
  tasks:
    - name: Check that the inventory has a cluster
      ansible.builtin.assert:
        that: groups.dashboards | default([]) | length > 0
        fail_msg: The inventory has no host in the group `dashboards`. Run the play in the folder with your
          ansible.cfg, or name the inventory with --inventory.
        quiet: true
