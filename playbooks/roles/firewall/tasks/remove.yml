# First, or firewalld would accept all callers of the product's ports.
- name: Close the ports in firewalld
  ansible.builtin.shell: |
    set -e
    running=$(systemctl is-active firewalld || true)
    for file in $(grep -ls '<service name="codis"' /etc/firewalld/zones/*.xml); do
        zone=$(basename "$file" .xml)
        if [ "$running" = active ]; then
            firewall-cmd --permanent --zone="$zone" --remove-service=codis
        else
            firewall-offline-cmd --zone="$zone" --remove-service-from-zone=codis
        fi
    done
    [ "$running" != active ] || firewall-cmd --reload
    rm {{ firewall_service }}
  args:
    removes: "{{ firewall_service }}"

- name: Stop the firewall, which deletes its table
  ansible.builtin.systemd: {name: codis-firewall, state: stopped, enabled: false}
  register: firewall_stopped
  failed_when: firewall_stopped is failed and 'Could not find' not in firewall_stopped.msg

- name: Delete its files
  ansible.builtin.file: {path: "{{ item }}", state: absent}
  loop: "{{ firewall_units.values() | list + [firewall_file] }}"

- name: Reload systemd
  ansible.builtin.systemd: {daemon_reload: true}
