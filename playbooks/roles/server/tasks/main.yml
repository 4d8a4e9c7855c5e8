- name: Configure the start of all servers
  ansible.builtin.import_tasks: program.yml

- name: Create the folder for the settings
  ansible.builtin.file:
    path: /etc/codis/server
    state: directory
    owner: root
    group: codis
    mode: "0750"

# Before the files say so: a server that starts with them loads only its append-only file.
- name: Switch the append-only file on in running servers
  codis_persistence: {step: enable, address: "{{ codis_address }}", ports: "{{ codis_server_ports }}"}
  when: server_appends | bool

# Likewise: a server that starts without the append-only file needs the snapshot of its last stop.
- name: Let running servers save at their next stop
  codis_persistence: {step: leave, address: "{{ codis_address }}", ports: "{{ codis_server_ports }}"}
  when: not server_appends | bool and server_saves | bool

# Before the files are written, so that the servers of a new machine start.
- name: Find the servers that spares have replaced
  codis_replaced: {address: "{{ codis_address }}", env: "{{ codis_environment }}"}
  register: server_replaced

- name: Write the settings of each server
  ansible.builtin.include_tasks: file.yml
  loop: "{{ codis_server_ports }}"
  loop_control: {loop_var: server_port}

# A replaced server stays as the operator has left it: it may be unable to start.
- name: Start the servers
  ansible.builtin.systemd:
    name: codis-server@{{ server_port }}
    enabled: true
    state: started
  loop: "{{ codis_server_ports | reject('in', server_replaced.ports) | list }}"
  loop_control: {loop_var: server_port}
