- name: Configure the sentinel addresses, from which servers get their role, and the program
  ansible.builtin.template:
    src: defaults.j2
    dest: /etc/default/codis-server
    owner: root
    group: codis
    mode: "0640"
  diff: false
