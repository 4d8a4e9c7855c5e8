fault: kill
group: 1
# How long clients write.
drill_seconds: 15
# The longest time without a write: the sentinels need down-after, and half a second to replace it.
drill_pause_max_ms: "{{ (codis_down_after | regex_replace('[^0-9.]', '') | float
  * (1 if codis_down_after is search('ms') else 1000) + 1000) | int }}"
drill_result: "{{ drill_end.stdout | from_json }}"
# What ends a fault is set up before it begins.
drill_faults:
  kill: systemctl kill --kill-who=main --signal=KILL {{ drill_unit }}
  freeze: >-
    systemd-run --quiet --on-active=10 systemctl kill --signal=CONT {{ drill_unit }}
    && systemctl kill --signal=STOP {{ drill_unit }}
  network: >-
    systemd-run --quiet --on-active=10 nft delete table inet codis_drill
    && nft 'table inet codis_drill {
    chain input { type filter hook input priority 0; iif lo accept; tcp dport 22 accept; drop; };
    chain output { type filter hook output priority 0; oif lo accept; tcp sport 22 accept; drop; }; }'
# The servers of the group, the master first.
drill_servers: "{{ drill_status.servers | selectattr('group', 'eq', group | int) | map(attribute='server') | list }}"
