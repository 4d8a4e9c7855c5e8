# The ports of this host in `codis_groups`.
server_ports: "{{ codis_groups.values() | flatten | select('match', inventory_hostname | regex_escape ~ ':')
  | map('regex_replace', '^.*:', '') | sort }}"
