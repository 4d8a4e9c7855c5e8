- name: Change the program of {{ takeover_service }}
  codis_takeover:
    program: /usr/bin/{{ takeover_program }}
    old: "{{ takeover_old[takeover_program] }}"
    back: "{{ takeover_back }}"
    service: "{{ takeover_service }}"
  register: takeover_done

- name: Wait until the dashboard leads
  ansible.builtin.uri:
    url: http://{{ codis_dashboard_addresses.split(',')[0] }}/topom/leader
  register: takeover_leader
  until: takeover_leader.json.leading | default(false)
  retries: 60
  delay: 1
  when: takeover_program == 'codis-dashboard' and not takeover_back and not ansible_check_mode

- name: Wait until the page lists the cluster
  ansible.builtin.uri:
    url: http://{{ takeover_listen | regex_replace('^(0\.0\.0\.0)?:', codis_address ~ ':') }}/list
    return_content: true
  vars:
    takeover_listen: "{{ takeover_done.command | regex_search('--listen[= ](\\S+)', '\\1') | first }}"
  register: takeover_list
  until: codis_product in takeover_list.content | default('')
  retries: 30
  delay: 1
  when: takeover_program == 'codis-fe' and not ansible_check_mode

- name: Wait until the whole cluster works
  codis_works:
    dashboards: "{{ codis_dashboard_addresses }}"
    session_auth: "{{ codis_session_auth | codis_text | string }}"
  delegate_to: "{{ groups.dashboards[0] }}"
  register: takeover_works
  when: not ansible_check_mode

- name: Show the remaining findings
  ansible.builtin.debug:
    var: takeover_works.notes
  when: takeover_works.notes | default([]) | length > 0
