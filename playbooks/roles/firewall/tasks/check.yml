- name: Check the variables of the firewall
  ansible.builtin.assert:
    that:
      - codis_firewall_trusted is not string and codis_firewall_clients is not string
      - (firewall_trusted + codis_firewall_clients) | map('codis_is_network') | reject | list | length == 0
      - codis_firewall_other_ports == 'all' or (codis_firewall_other_ports is not string
        and codis_firewall_other_ports | map('codis_is_ports') | reject | list | length == 0)
    fail_msg: Nothing was changed. codis_firewall_clients and codis_firewall_trusted must be lists of IP addresses and
      networks such as 10.0.0.0/24, and codis_firewall_other_ports `all` or a list of ports and ranges. Each host
      needs an IP address, or else codis_address.
    quiet: true
  when: codis_firewall | bool
