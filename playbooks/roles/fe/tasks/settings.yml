- name: Write the options
  ansible.builtin.template:
    src: defaults.j2
    dest: /etc/default/codis-fe
    owner: root
    group: codis
    mode: "0640"
  diff: false
