- name: Restart the dashboard
  when: "'codis-dashboard' in codis_stale_units"
  block:
    - name: Ask which dashboard leads
      ansible.builtin.uri:
        url: http://{{ codis_address }}:18080/topom/leader
        url_username: codis
        url_password: "{{ codis_admin_auth | codis_text | string }}"
        force_basic_auth: "{{ codis_admin_auth | codis_text | length > 0 }}"
      register: restart_leads
      check_mode: false

    - name: Restart it
      ansible.builtin.include_tasks: service.yml
      vars: {restart_unit: codis-dashboard, restart_port: 18080}
      when: restart_leader or not restart_leads.json.leading

    - name: Mark it as restarted
      ansible.builtin.set_fact:
        codis_stale_units: "{{ codis_stale_units | difference(['codis-dashboard']) }}"
      when: restart_leader or not restart_leads.json.leading
