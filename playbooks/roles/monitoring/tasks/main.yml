- name: Install Prometheus and Alertmanager
  ansible.builtin.include_role: {name: package, tasks_from: debian}
  vars:
    package_debian: [prometheus, prometheus-alertmanager]

- name: Write the CA of the cluster
  ansible.builtin.copy:
    dest: /etc/prometheus/codis-ca.pem
    content: "{{ codis_tls_ca_text }}"
    mode: "0644"
  when: codis_tls_has_files | bool

- name: Write the scrape configuration
  ansible.builtin.template:
    src: prometheus.yml.j2
    dest: /etc/prometheus/prometheus.yml
    owner: root
    group: prometheus
    mode: "0640"
    validate: promtool check config --syntax-only %s
  diff: false
  register: monitoring_scrapes

- name: Write the alert rules
  ansible.builtin.copy:
    src: "{{ playbook_dir }}/../conf/prometheus/codis.rules.yml"
    dest: /etc/prometheus/codis.rules.yml
    mode: "0644"
  register: monitoring_rules

- name: Write the Alertmanager configuration
  ansible.builtin.copy:
    src: "{{ codis_alertmanager }}"
    dest: /etc/prometheus/alertmanager.yml
    owner: root
    group: prometheus
    mode: "0640"
    validate: amtool check-config %s
  diff: false
  register: monitoring_receivers

- name: Start Prometheus and Alertmanager
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: [prometheus, prometheus-alertmanager]
  register: monitoring_started

- name: Wait until both are ready
  ansible.builtin.uri:
    url: http://127.0.0.1:{{ item }}/-/ready
  loop: [9090, 9093]
  register: monitoring_ready
  until: monitoring_ready.status == 200
  retries: 120
  delay: 1
  when: not ansible_check_mode

# Both read their files again without a restart.
- name: Apply changed settings # noqa no-handler
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: reloaded
  loop: [prometheus, prometheus-alertmanager]
  when: monitoring_scrapes is changed or monitoring_rules is changed or monitoring_receivers is changed
