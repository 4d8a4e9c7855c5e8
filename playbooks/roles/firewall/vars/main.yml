firewall_file: /etc/codis-firewall.nft
firewall_service: /etc/firewalld/services/codis.xml
firewall_units:
  codis-firewall.service: /etc/systemd/system/codis-firewall.service
  nftables.conf: /etc/systemd/system/nftables.service.d/codis.conf
firewall_hosts: "{{ ['servers', 'sentinels', 'proxies', 'dashboards', 'web', 'coordinators', 'monitoring']
  | select('in', groups) | map('extract', groups) | flatten | unique | sort }}"
firewall_trusted: "{{ firewall_hosts | map('codis_address', hostvars) | list + codis_firewall_trusted }}"
firewall_proxy_ports: "{{ [11080, 19000] + ([19379] if codis_proxy_sentinel_masters else [])
  + ([19443] if codis_tls | bool else []) }}"
firewall_ports: "{{ (codis_server_ports | map('int') | list
  + ([26379, 9355] if 'sentinels' in group_names else [])
  + (firewall_proxy_ports if 'proxies' in group_names else [])
  + ([18080] if 'dashboards' in group_names else [])
  + ([18090] if 'web' in group_names else [])
  + ([9090, 9093, 9094] if 'monitoring' in group_names else [])
  + ([9356] if codis_backs_up | bool else [])
  + ({'etcd': [2379, 2380] + ([2479] if codis_tls | bool or tls_converts | default(false) else []),
    'zookeeper': [2181, 2888, 3888]}[codis_coordinator] if 'coordinators' in group_names else [])
  + firewall_listening.servers | default([])) | unique | sort }}"
