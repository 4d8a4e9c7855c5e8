- name: Write the files
  ansible.builtin.import_tasks: settings.yml

- name: Start the proxy
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: [codis-proxy.socket, codis-proxy.service]

- name: Wait until it serves clients
  ansible.builtin.uri:
    url: http://{{ codis_address }}:11080/ready
  register: proxy_ready
  until: proxy_ready.status == 200
  retries: 30
  delay: 1
  check_mode: false
