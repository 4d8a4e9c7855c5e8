- name: Restart {{ restart_unit }}
  when: restart_always | default(false) or restart_unit in codis_stale_units
  block:
    - name: Restart it
      ansible.builtin.systemd:
        name: "{{ restart_unit }}"
        state: restarted

    - name: Wait until it is ready
      codis_ask:
        address: "{{ codis_address }}:{{ restart_port }}"
        path: /ready
      register: restart_ready
      until: restart_ready is succeeded
      retries: 60
      delay: 1
      when: not ansible_check_mode
