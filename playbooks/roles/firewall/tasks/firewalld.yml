# A connection must pass the rules of firewalld too. They accept all callers of the product's ports,
# so the table `codis` must be loaded first.
- name: Describe the ports to firewalld
  ansible.builtin.template:
    src: firewalld.xml.j2
    dest: "{{ firewall_service }}"
    mode: "0644"

# firewalld reads the file only at a reload, which also discards its rules that are not permanent.
- name: Open the ports in firewalld
  ansible.builtin.shell: |
    set -eo pipefail
    loaded=$(firewall-cmd --info-service=codis | sed -n 's/^ *ports: *//p') || loaded=none
    if [ "$loaded" != '{{ firewall_ports | map('regex_replace', '$', '/tcp') | join(' ') }}' ]; then
        firewall-cmd --reload
    fi
    zones=$(firewall-cmd --get-default-zone; firewall-cmd --get-active-zones | cut -d ' ' -f 1)
    for zone in $zones; do
        for scope in --permanent ''; do
            firewall-cmd --quiet $scope --zone="$zone" --query-service=codis ||
                firewall-cmd $scope --zone="$zone" --add-service=codis
        done
    done
  args: {executable: /bin/bash}
  register: firewall_opened
  changed_when: "'success' in firewall_opened.stdout"
  when: not ansible_check_mode
