# Runs `takeover_program` in the services of its predecessor, one after the other, or with
# `direction=back` the predecessor again.
- name: Find the services of {{ takeover_program }}
  codis_takeover:
    program: /usr/bin/{{ takeover_program }}
    old: "{{ takeover_old[takeover_program] }}"
    back: "{{ takeover_back }}"
  register: takeover_found

- name: Check that a service was found
  ansible.builtin.assert:
    that: (true if takeover_found.services or takeover_found.changed_before else false)
    fail_msg: "No running service of {{ inventory_hostname }} starts {{ takeover_old[takeover_program] | join(' or ') }}.
      If a script starts it, write a unit for it first; if it does not run here, take the host out of its
      group in the inventory."
    quiet: true

- name: Change each service
  ansible.builtin.include_tasks: service.yml
  loop: "{{ takeover_found.services }}"
  loop_control: {loop_var: takeover_service}
