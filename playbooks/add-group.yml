# Brings new Redis servers into the product and moves a fair part of the slots to them.
#
# Add the hosts to inventory/hosts.yml, if they are new, and the group to `codis_groups`. Then:
#
#   ansible-playbook add-group.yml [--check]
- name: Set up what is new
  ansible.builtin.import_playbook: site.yml

- name: Slots
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Move a fair part of the slots while clients go on
      codis_rebalance: {env: "{{ codis_environment }}"}
      register: rebalance

    - name: Count them
      ansible.builtin.debug:
        msg: "{{ rebalance.slots }} slots move"

- name: Check that the product serves
  ansible.builtin.import_playbook: verify.yml
