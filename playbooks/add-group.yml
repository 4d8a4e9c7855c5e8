# Adds new Redis servers to the product and migrates an even share of the slots to them.
#
# Add the hosts to inventory/hosts.yml, if they are new, and the group to `codis_groups`. Then:
#
#   ansible-playbook add-group.yml [--check]
- name: Set up the new hosts and servers
  ansible.builtin.import_playbook: site.yml

- name: Rebalance the slots without interrupting clients
  hosts: dashboards[0]
  roles: [codis, {role: product, product_rebalance: true, when: not codis_is_bare | default(false)}]

- name: Check that the cluster serves
  ansible.builtin.import_playbook: verify.yml
