tls_variables: |
  {% for name, value in codis_tls_environment.items() %}
  {{ name }}={{ value }}
  {% endfor %}
tls_groups: [servers, sentinels, proxies, dashboards, web, coordinators]
tls_hosts: "{{ ansible_play_hosts | map('extract', hostvars, 'tls_host') | list }}"
tls_installed_cas: "{{ tls_hosts | map(attribute='ca') | select | unique | list }}"
