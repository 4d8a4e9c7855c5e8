- name: Write the settings
  ansible.builtin.template:
    src: sentinel.conf.j2
    dest: /etc/codis/sentinel.conf
    owner: root
    group: codis
    mode: "0640"
  diff: false

- name: Write the alert settings
  ansible.builtin.template:
    src: alerts.conf.j2
    dest: /etc/codis/alerts.conf
    owner: root
    group: codis
    mode: "0640"
  diff: false
  when: codis_alerts | length > 0
