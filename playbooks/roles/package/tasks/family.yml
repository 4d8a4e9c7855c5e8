- name: Read the name of the distribution
  ansible.builtin.shell: . /etc/os-release && echo "$ID $ID_LIKE"
  register: package_os
  changed_when: false
  check_mode: false
