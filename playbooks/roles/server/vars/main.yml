# `codis_server_settings` is merged over these.
server_defaults:
  repl-backlog-size: 64mb
  repl-diskless-sync: "yes"
  repl-diskless-sync-delay: 0
  shutdown-timeout: 10
  maxmemory: 0
  maxmemory-policy: noeviction
  appendonly: "yes"
server_merged_lines: "{{ server_defaults | codis_merge(codis_server_settings) | codis_redis_lines }}"
server_appends: "{{ server_merged_lines | select('match', '(?i)appendonly +.?yes') | list | length > 0 }}"
# A server with an append-only file never loads its periodic snapshots. An included file may set either.
server_skips_snapshots: "{{ server_appends | bool
  and codis_server_settings | default({}, true) | map('lower') | intersect(['save', 'include']) | length == 0 }}"
server_lines: "{{ server_merged_lines + ({'save': ''} if server_skips_snapshots | bool else {}) | codis_redis_lines }}"
server_saves: "{{ server_lines | select('match', '(?i)save ') | list | last | default('') is not match('(?i)save +[^0-9]+$') }}"
