- name: Restart the dashboard
  when: "'codis-dashboard' in codis_stale_units"
  block:
    - name: Ask which dashboard leads
      codis_ask:
        address: "{{ codis_address }}:18080"
        path: /topom/leader
        password: "{{ codis_admin_auth | codis_text | string }}"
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
