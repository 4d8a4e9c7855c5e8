- name: Write the files
  ansible.builtin.import_tasks: settings.yml

- name: Start the proxy
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: [codis-proxy.socket, codis-proxy.service]

- name: Wait until it serves clients
  codis_ask:
    address: "{{ codis_address }}:11080"
    path: /ready
  register: proxy_ready
  until: proxy_ready is succeeded
  retries: 30
  delay: 1
  check_mode: false
