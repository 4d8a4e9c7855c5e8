# Sets `tls_converts`, and changes nothing on the hosts. With `run_once` a failure stops all hosts.
- name: Read the state of TLS
  codis_tls: {step: inspect, address: "{{ codis_address }}", enable: "{{ codis_tls }}"}
  register: tls_host

- name: Compare the stages of all hosts with codis_tls
  ansible.builtin.set_fact:
    tls_converts: "{{ tls_hosts | selectattr('is_used') | rejectattr('stage', 'eq', codis_tls_stage) | list | length > 0 }}"
  run_once: true

- name: Check the variables of TLS and the programs
  ansible.builtin.assert:
    that: faults | length == 0
    fail_msg: Nothing was changed. {{ faults | join(' ') }}
    quiet: true
  vars:
    files: "{{ [codis_tls_ca_file, codis_tls_cert_file, codis_tls_key_file] | select | list }}"
    faults: "{{ tls_hosts | map(attribute='faults') | flatten | unique | list
      + (['codis_tls_only needs codis_tls.'] if not codis_tls | bool else [])
      + (['Set all of codis_tls_ca_file, codis_tls_cert_file and codis_tls_key_file, or none.'] if files | length in [1, 2] else [])
      + (['Remove tls-port from codis_server_settings: codis_tls sets it.'] if 'tls-port' in (codis_server_settings or {}) else []) }}"
  run_once: true
  when: codis_tls | bool or codis_tls_only | bool

- name: Check that no client uses a port that would be closed
  ansible.builtin.assert:
    that: clients | length == 0 or codis_allow_outage | bool
    fail_msg: "Nothing was changed. Port {{ port }} of the proxies would be closed, but has clients at
      {{ clients | join(', ') }}. Run site.yml with codis_tls and without codis_tls_only, and move them to the other
      port. Or plan an outage, and run site.yml with -e codis_allow_outage=true."
    quiet: true
  vars:
    port: "{{ 19000 if codis_tls | bool else 19443 }}"
    clients: "{{ tls_hosts | map(attribute='plain_clients' if codis_tls | bool else 'tls_clients') | flatten | unique | sort }}"
  run_once: true
  when: (codis_tls_only | bool if codis_tls | bool else tls_converts)

- name: Check that the cluster can be converted
  when: tls_converts
  run_once: true
  block:
    - name: Check that all hosts take part
      ansible.builtin.assert:
        that:
          - ansible_limit is not defined
          - ansible_play_hosts | length == ansible_play_hosts_all | length
          - passwords_differ | length == 0
        fail_msg: Nothing was changed. To switch TLS {{ codis_tls_stage }}, all hosts must be reachable, --limit must
          not be used, and the passwords must stay the same.
        quiet: true

    # An interrupted conversion may have left a broken link, which only its completion repairs.
    - name: Check that all groups are in sync
      codis_groups: {seconds: 10, env: "{{ codis_environment }}"}
      delegate_to: "{{ groups.dashboards[0] }}"
      when: tls_hosts | selectattr('stage', 'eq', 'mixed') | list | length == 0

- name: Prepare the certificates on this machine
  when: codis_tls | bool and group_names | intersect(tls_groups) | length > 0
  any_errors_fatal: true
  delegate_to: localhost
  become: false
  block:
    - name: Issue or renew the certificate of each host
      codis_certificate:
        step: issue
        host: "{{ inventory_hostname }}"
        names: "{{ [codis_address, inventory_hostname, '127.0.0.1', 'localhost'] + [codis_tls_names] | flatten }}"
        folder: "{{ codis_tls_path }}"
        days: "{{ codis_tls_days }}"
        renew_days: "{{ codis_tls_renew_days }}"
        installed_cas: "{{ tls_installed_cas }}"
      register: tls_issued
      when: not codis_tls_ca_file

    - name: Check the certificate of each host
      codis_certificate:
        step: check
        host: "{{ inventory_hostname }}"
        names: ["{{ codis_address }}"]
        ca: "{{ codis_tls_ca_text }}"
        pem: "{{ codis_tls_pem_text }}"
        renew_days: "{{ codis_tls_renew_days }}"
        installed_cas: "{{ [] if codis_allow_outage | bool else tls_installed_cas }}"
        installed: "{{ '' if codis_allow_outage | bool else tls_host.certificate }}"
      when: codis_tls_has_files | bool
