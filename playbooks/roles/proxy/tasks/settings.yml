- name: Write the settings
  ansible.builtin.template:
    src: proxy.toml.j2
    dest: /etc/codis/proxy.toml
    owner: root
    group: codis
    mode: "0640"
    validate: codis-proxy --config=%s --check-config
  diff: false

- name: Write the options
  ansible.builtin.copy:
    dest: /etc/default/codis-proxy
    content: |
      # Written by the playbook `site.yml`.
      OPTIONS="--dashboard={{ codis_dashboard_addresses }} --host-proxy={{ codis_address
      }}:19000 --host-admin={{ codis_address }}:11080"
    mode: "0644"
