fault: kill
group: 1
drill_result: "{{ drill_end.stdout | from_json }}"
# The end of each fault is scheduled before the fault begins.
drill_faults:
  kill: systemctl kill --kill-who=main --signal=KILL {{ drill_unit }}
  freeze: >-
    systemd-run --quiet --on-active=10 --timer-property=AccuracySec=100ms systemctl kill --signal=CONT {{ drill_unit }}
    && systemctl kill --signal=STOP {{ drill_unit }}
  network: >-
    systemd-run --quiet --on-active=10 --timer-property=AccuracySec=100ms nft delete table inet codis_drill
    && nft 'table inet codis_drill {
    chain input { type filter hook input priority 0; iif lo accept; tcp dport {{ ansible_port | default(22) }} accept; drop; };
    chain output { type filter hook output priority 0; oif lo accept; tcp sport {{ ansible_port | default(22) }} accept; drop; }; }'
# The servers of the group, the master first.
drill_servers: "{{ drill_status.servers | selectattr('group', 'eq', group | int) | map(attribute='server') | list }}"
drill_addresses: "{{ groups.servers | map('codis_address', hostvars) | list }}"
