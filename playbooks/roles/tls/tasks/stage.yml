# The file records how far a conversion has come, and the modules connect as it says.
- name: Write the variables of the stage
  ansible.builtin.copy:
    dest: /etc/codis/tls/environment
    content: "# Written by the playbook `site.yml`.\n{{ tls_variables }}"
    mode: "0644"

- name: Set them for codis-admin
  ansible.builtin.blockinfile:
    path: /etc/environment
    marker: "# {mark} TLS of Codis"
    block: "{{ tls_variables }}"
    state: "{{ 'absent' if codis_tls_stage == 'off' else 'present' }}"
