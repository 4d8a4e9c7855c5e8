# Alerts about Codis HA. `page`: clients get errors, or the next fault would stop them. `warn`: it can
# wait for the morning. A successful failover causes one warning and no page: it is over before any
# `for` below has passed.
#
# Only the leading dashboard has the metrics of servers and groups. When another one takes over they
# are missing for a scrape or two; keep_firing_for bridges that.

groups:
  - name: codis-clients
    rules:
      - alert: CodisRequestsFail
        # A burst stays in the rate for 1 m, so only errors that last for more than 1 m fire. Errors
        # that the client caused, such as WRONGTYPE, do not count.
        expr: |
          (
            sum by (product, node) (rate(codis_proxy_fails_total[1m]))
            + sum by (product, node) (rate(codis_proxy_error_replies_by_code_total{code=~"CLUSTERDOWN|LOADING|MASTERDOWN|MISCONF|NOREPLICAS|OOM|READONLY"}[1m]))
          ) / sum by (product, node) (rate(codis_proxy_requests_total[1m])) > 0.01
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'The proxy on {{ $labels.node }} fails {{ $value | humanizePercentage }} of the requests to {{ $labels.product }}.'
          description: >-
            Clients get errors. `codis-admin status` shows servers that are down or full,
            `curl {{ $labels.node }}:11080/ready` what the proxy is missing, and its log names the errors.

      - alert: CodisMasterDown
        # With a down-after of 5 s a failover takes 6 s, with codis-ha 20 s.
        expr: |
          max by (product, group, server) (codis_dashboard_server_up) == 0
          and max by (product, group, server) (codis_dashboard_server_master) == 1
        for: 1m
        keep_firing_for: 1m
        labels: {severity: page}
        annotations:
          summary: 'Master {{ $labels.server }} of group {{ $labels.group }} of {{ $labels.product }} does not answer, and no replica has replaced it.'
          description: >-
            Requests for the slots of this group fail. `codis-admin status` says why there is no
            failover, and whether the server is only blocked. If it is down, start it, or promote a replica with
            `codis-admin group promote {{ $labels.group }} REPLICA --force`.

      - alert: CodisSecondFault
        # Only with proxy_write_ack = "sync". systemd restarts a master that has crashed within 30 s.
        expr: max by (product, group) (codis_dashboard_problem{reason="no-member"}) == 1
        for: 30s
        keep_firing_for: 1m
        labels: {severity: page}
        annotations:
          summary: 'The master of group {{ $labels.group }} of {{ $labels.product }} is down, and no replica has its latest writes.'
          description: >-
            No member of the in-sync set is left, so the sentinels promote no replica. Start the master and
            the members, or accept the loss with
            `codis-admin group promote {{ $labels.group }} REPLICA --force`.

      - alert: CodisNoProxy
        # Restarting one proxy after the other takes seconds each.
        expr: sum by (product) (up{job="codis-proxy"}) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'No proxy of {{ $labels.product }} answers.'
          description: >-
            Clients cannot connect. On the hosts of the proxies: `systemctl status codis-proxy`, then
            `systemctl restart codis-proxy`.

      - alert: CodisWritesStopped
        # A failover revokes the leases for a moment, a restart of all sentinels for a second.
        expr: min by (product, node, group) (codis_proxy_group_lease) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: 'The proxy on {{ $labels.node }} sends no writes to group {{ $labels.group }} of {{ $labels.product }}.'
          description: >-
            It reaches no majority of the sentinels, or they are electing a new master. On the hosts of
            the sentinels: `systemctl status codis-sentinel`. Remove those that cannot be started with
            `codis-admin sentinel remove SENTINEL --force`: then the others are enough.

      - alert: CodisWritesFail
        # The other reasons have alerts of their own.
        expr: max by (product, group, reason) (codis_dashboard_problem{kind="writes-fail", reason!~"master-down|no-lease|no-member|slots-offline"}) == 1
        for: 1m
        keep_firing_for: 1m
        labels: {severity: page}
        annotations:
          summary: 'Writes to group {{ $labels.group }} of {{ $labels.product }} fail: {{ $labels.reason }}.'
          description: >-
            `codis-admin status` shows the cause, the affected proxies and the next step.

      - alert: CodisProxyNotReady
        # Needs no dashboard. A proxy that starts or stops is not ready for seconds.
        expr: codis_proxy_ready == 0 unless codis_proxy_drained == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'The proxy on {{ $labels.node }} cannot serve all requests to {{ $labels.product }}.'
          description: >-
            Clients that still use it get errors. `curl {{ $labels.node }}:11080/ready` has the reason.

      - alert: CodisDataLost
        # The dashboard reports a loss for 15 m.
        expr: |
          max by (product, group) (codis_dashboard_group_lost_bytes)
          and max by (product, group) (codis_dashboard_problem{kind="data-lost"})
        labels: {severity: page}
        annotations:
          summary: 'Group {{ $labels.group }} of {{ $labels.product }} lost acknowledged writes{{ if $value }}, at least {{ $value | humanize1024 }}B{{ end }}.'
          description: >-
            A new master was behind the old one, or a master restarted with less data.
            `codis-admin status` has the size, and `codis-admin failovers` the time of a failover.

      - alert: CodisWritesNotReplicated
        # Only where proxy_write_ack is set.
        expr: sum by (product) (rate(codis_proxy_write_ack_failures_total[2m])) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'Writes of {{ $labels.product }} fail: too few replicas confirm them.'
          description: >-
            Clients get NOREPLICAS. `codis-admin status` shows which group has fewer replicas
            than `proxy_write_ack`, or one that lags. Start or add replicas.

      - alert: CodisSlotsOffline
        # All 1024 are offline in a new product, and at a proxy that has just started.
        expr: max by (product) (codis_proxy_slots_offline) > 0 < 1024
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $value }} slots of {{ $labels.product }} have no server.'
          description: >-
            Requests for their keys fail. `codis-admin group list` lists the groups; assign the slots
            to one with `codis-admin slots assign FIRST-LAST --to GROUP --confirm`.

      - alert: CodisCriticalFinding
        # Covers what no other alert does, such as an invalid certificate. The alerts named here report
        # most critical findings sooner and in more detail, so this one waits while one of them fires.
        # An acknowledged finding still counts.
        expr: |
          max by (product, code, object) (codis_dashboard_finding{severity="critical"})
          unless on (product) ALERTS{alertstate="firing", alertname=~"Codis(RequestsFail|MasterDown|SecondFault|NoProxy|WritesStopped|WritesFail|ProxyNotReady|DataLost|WritesNotReplicated|SlotsOffline|NoQuorum)"}
        for: 3m
        keep_firing_for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.product }} has the critical finding {{ $labels.code }}{{ if $labels.object }}:{{ $labels.object }}{{ end }}.'
          description: >-
            Clients get errors, data was lost, or no master can be replaced. `codis-admin status` shows the
            effect and the next step.

  - name: codis-redundancy
    rules:
      - alert: CodisNoQuorum
        # Sentinels that are restarted one after the other keep the quorum.
        expr: |
          min by (product) (max by (product, master_name) (redis_sentinel_master_ckquorum_status)) == 0
          or sum by (product) (up{job="codis-sentinel"}) * 2 <= count by (product) (up{job="codis-sentinel"})
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'Too few sentinels of {{ $labels.product }} are up to replace a master.'
          description: >-
            Clients are served until a master dies; then its slots stay down. On the hosts of the
            sentinels: `systemctl status codis-sentinel`, and
            `redis-cli -p 26379 SENTINEL CKQUORUM {{ $labels.product }}-1` shows how many are reachable.

      - alert: CodisNoReplica
        # After a failover the old master needs time to return: a host boots and loads its data.
        expr: |
          max by (product, group) (codis_dashboard_group_blocked{reason=~"no-replica|no-replica-in-step|replica-down|replica-loading"}) == 1
          unless max by (product, group) (codis_dashboard_group_drained) == 1
        for: 15m
        keep_firing_for: 2m
        labels: {severity: page}
        annotations:
          summary: 'Group {{ $labels.group }} of {{ $labels.product }} has no replica that could replace its master.'
          description: >-
            If the master dies, its slots are down and its data may be lost. `codis-admin status`
            names the replica that is down or behind: start its server, or add another one with
            `codis-admin group add-server {{ $labels.group }} SERVER` and
            `codis-admin group replicate SERVER`.

      - alert: CodisCannotFailOver
        # These reasons do not go away by themselves. 5 m are enough to set up a group.
        expr: max by (product, group, reason) (codis_dashboard_group_blocked{reason!~"no-replica|no-replica-in-step|replica-down|replica-loading|too-few-sentinels"}) == 1
        for: 5m
        keep_firing_for: 2m
        labels: {severity: page}
        annotations:
          summary: 'Group {{ $labels.group }} of {{ $labels.product }} cannot fail over: {{ $labels.reason }}.'
          description: >-
            If the master dies, its slots stay down. `codis-admin status` shows the cause and the next step.

      - alert: CodisProxyBehind
        # The dashboard sends slots again after a second. A proxy that does not answer is CodisProcessDown.
        expr: |
          max by (product, proxy) (codis_dashboard_proxy_behind) == 1
          and max by (product, proxy) (codis_dashboard_proxy_up) == 1
        for: 2m
        keep_firing_for: 1m
        labels: {severity: page}
        annotations:
          summary: 'Proxy {{ $labels.proxy }} of {{ $labels.product }} has not confirmed the newest slots.'
          description: >-
            Its clients may get errors, and migrations may wait for it. `codis-admin status` shows
            the error. Fix the cause; the dashboard retries, and
            `codis-admin proxy resync {{ $labels.proxy }}` sends all slots at once.

      - alert: CodisProxyOldMaster
        # Sentinels and dashboard both send a new master within a second. A proxy that has missed the
        # first failover of a group has no epoch for it, which counts as 0.
        expr: |
          (codis_proxy_group_epoch or codis_proxy_group_lease * 0)
          < on (product, group) group_left () max by (product, group) (codis_dashboard_group_epoch)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'The proxy on {{ $labels.node }} has an old master for group {{ $labels.group }} of {{ $labels.product }}.'
          description: >-
            Its clients may write to a server that is no longer the master, and lose these writes.
            `curl {{ $labels.node }}:11080/ready` shows what the proxy is missing; restart codis-proxy there.

  - name: codis-warnings
    rules:
      - alert: CodisFailover
        expr: time() - max by (product, master_name) (codis_sentinel_last_failover_timestamp_seconds) < 900
        labels: {severity: warn}
        annotations:
          summary: 'The sentinels have replaced the master of {{ $labels.master_name }}.'
          description: >-
            Clients are served by the new master. `redis-cli -p 26379 SENTINEL HISTORY {{ $labels.master_name }}`
            on the host of a sentinel has the reason and the times. The old master should return as a
            replica: `codis-admin group list`.

      - alert: CodisProcessDown
        # systemd starts a process again after 1 s; a host boots within 2 m.
        expr: up{job=~"codis-.+"} == 0
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: '{{ $labels.job }} on {{ $labels.node }} does not answer.'
          description: >-
            The others of {{ $labels.product }} do its work. On {{ $labels.node }}:
            `systemctl status {{ $labels.job }}` and `journalctl -u {{ $labels.job }}`.

      - alert: CodisServerDown
        expr: |
          max by (product, group, server) (codis_dashboard_server_up) == 0
          unless max by (product, group, server) (codis_dashboard_server_master) == 1
        for: 2m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'Replica {{ $labels.server }} of group {{ $labels.group }} of {{ $labels.product }} does not answer.'
          description: >-
            The group has one less copy of its data. On the host of {{ $labels.server }}, with its port:
            `systemctl status codis-server@PORT`.

      - alert: CodisNoLeader
        # Another dashboard leads after the lease, 10 s by default.
        expr: max by (product) (codis_dashboard_leader or up{job="codis-dashboard"} * 0) == 0
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'No dashboard of {{ $labels.product }} leads.'
          description: >-
            Clients are served and sentinels fail over, but slots do not migrate, nothing can be changed,
            and there are no server metrics, so alerts about them are silent. On the hosts of the
            dashboards: `systemctl status codis-dashboard`; its log says whether the coordinator answers.

      - alert: CodisProxyWithoutSentinels
        expr: codis_proxy_sentinels_followed == 0 and codis_proxy_sentinels > 0
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'The proxy on {{ $labels.node }} follows no sentinel of {{ $labels.product }}.'
          description: >-
            After a failover it gets the new master only from the dashboard, and later. The reason is in
            its log, and under `sentinels.unfollowed` in `curl {{ $labels.node }}:11080/proxy/stats`.

      - alert: CodisProxyUsersStale
        expr: codis_proxy_acl_file_stale == 1
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'The proxy on {{ $labels.node }} cannot load the users of {{ $labels.product }}.'
          description: >-
            It keeps the earlier rules, and would not start again. Its log says what is wrong with
            proxy_acl_file. Fix the file, which is then reloaded.

      - alert: CodisProcessSick
        # The finding itself needs about 20 s of evidence.
        expr: |
          max by (product, code, object) (codis_dashboard_finding{code=~"process-slow|disk-fails"})
        keep_firing_for: 1m
        labels: {severity: warn}
        annotations:
          summary: '{{ $labels.object }} of {{ $labels.product }} answers, but it is slow or its disk fails.'
          description: >-
            Slowness starts no failover. `codis-admin status` shows the cause, and how to take the process
            out without a loss.

      - alert: CodisGroupOverloaded
        # A busy master that delays no client is only a notice.
        expr: |
          max by (product, object) (codis_dashboard_finding{code="group-overloaded", severity!="info"})
        for: 30s
        keep_firing_for: 1m
        labels: {severity: warn}
        annotations:
          summary: '{{ $labels.object }} of {{ $labels.product }} is overloaded.'
          description: >-
            Its clients wait for each other. `codis-admin status` names the client and its command.
            `codis-admin keys hot` and `codis-admin client list` rank the keys and the clients.

      - alert: CodisNoSpare
        expr: max by (product) (codis_dashboard_finding{code="no-spare"})
        for: 1m
        keep_firing_for: 1m
        labels: {severity: warn}
        annotations:
          summary: '{{ $labels.product }} has used its last spare server.'
          description: >-
            The next server that is lost is not replaced. Start an empty server, and add it with
            `codis-admin spare add SERVER`.

      - alert: CodisOneCopy
        # Also when the link only drops packets, which the replica does not notice for a minute.
        # With an in-sync set the value is the time with one copy.
        expr: |
          max by (product, group, reason) (codis_dashboard_problem{reason="single-copy"})
          * on (product, group) group_left () max by (product, group) (codis_dashboard_group_single_copy_seconds)
          or max by (product, group, reason) (codis_dashboard_problem{kind="data-at-risk", reason!="sync-pending"}) == 1
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'One more fault would lose data of group {{ $labels.group }} of {{ $labels.product }}: {{ $labels.reason }}{{ if gt $value 1.0 }} for {{ $value | humanizeDuration }}{{ end }}.'
          description: >-
            `codis-admin status` shows the cause.

      - alert: CodisSyncNotInForce
        # A change of the mode takes seconds.
        expr: max by (product) (codis_dashboard_problem{reason="sync-pending"}) == 1
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'proxy_write_ack of {{ $labels.product }} is "sync", but not fully in force.'
          description: >-
            `codis-admin status` names a sentinel or proxy that prevents it.

      - alert: CodisProxyNotFenced
        # A rolling upgrade takes less than an hour.
        expr: count by (product) (codis_dashboard_problem{kind="not-fenced"}) > 0
        for: 1h
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'The slot fence does not cover {{ $value }} proxies of {{ $labels.product }}.'
          description: >-
            A migration waits while one of them is unreachable. `codis-admin status` names them.
            Upgrade them; a proxy of this version is listed if it cannot write its `ha_cache`.

      - alert: CodisReplicaNotLinked
        # The first copy of a large server takes minutes.
        expr: min by (product, group, server) (codis_dashboard_server_linked) == 0
        for: 10m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'Replica {{ $labels.server }} of group {{ $labels.group }} of {{ $labels.product }} has no link to its master.'
          description: >-
            Its data gets older, and it may not be promoted. `redis-cli -u redis://{{ $labels.server }} INFO replication`
            shows the link; `codis-admin group replicate {{ $labels.server }}` connects it again.

      - alert: CodisReplicaBehind
        # 64 MiB is the repl-backlog-size of the shipped redis.conf: what a master can send again after
        # a lost connection without copying everything.
        expr: max by (product, group, server) (codis_dashboard_server_lag_bytes) > 67108864
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'Replica {{ $labels.server }} of group {{ $labels.group }} of {{ $labels.product }} is {{ $value | humanize1024 }}B behind its master.'
          description: >-
            These writes are lost if the master dies now. Check network and load of its host, and
            `redis-cli -u redis://{{ $labels.server }} SLOWLOG GET`.

      - alert: CodisStandbyBehind
        # Only with a standby zone. The time is unknown during the first sync of a replica there.
        expr: |
          max by (product) (codis_dashboard_standby_behind_seconds_max) > 30
          or min by (product) (min_over_time(codis_dashboard_standby_groups_unknown[5m])) > 0
        for: 1m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'A standby zone of {{ $labels.product }} is more than 30 s behind, or it is unknown how far.'
          description: >-
            A takeover would lose the writes of that time, and migrations wait. Check the link to that zone
            and its replicas, as "Watch the standby" in docs/sites.md describes.

      - alert: CodisMemoryNearFull
        expr: |
          max by (product, group, server) (codis_dashboard_server_memory_bytes)
          / (max by (product, group, server) (codis_dashboard_server_memory_bytes_max) > 0) > 0.9
          unless on (product, group, server) codis_dashboard_server_cache == 1
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'Server {{ $labels.server }} of group {{ $labels.group }} of {{ $labels.product }} uses {{ $value | humanizePercentage }} of its maxmemory.'
          description: >-
            When it is full, writes fail with OOM, or keys are deleted, as maxmemory-policy says. Raise the
            limit with `codis-admin server set maxmemory BYTES --group {{ $labels.group }}`, or add a group and
            migrate slots to it with `codis-admin slots rebalance --confirm`.

      - alert: CodisEvictsKeys
        expr: |
          sum by (product, group, server) (rate(codis_dashboard_server_evicted_keys_total[5m])) > 0
          unless on (product, group, server) codis_dashboard_server_cache == 1
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'Server {{ $labels.server }} of group {{ $labels.group }} of {{ $labels.product }} is full and deletes {{ $value | humanize }} keys per second.'
          description: >-
            Clients miss data that they wrote. For a cache, set migration_allow_eviction. Otherwise raise the limit with
            `codis-admin server set maxmemory BYTES --group {{ $labels.group }}`, or add a group and
            migrate slots to it with `codis-admin slots rebalance --confirm`.

      - alert: CodisScriptFails
        # A script that requests a retry is queued for hours before the sentinel drops it.
        expr: |
          increase(codis_sentinel_script_errors_total[15m]) + increase(codis_sentinel_script_timeouts_total[15m]) > 0
          or min_over_time(redis_sentinel_scripts_queue_length[5m]) > 0
        labels: {severity: warn}
        annotations:
          summary: 'A script of the sentinel on {{ $labels.node }} fails.'
          description: >-
            Notifications of {{ $labels.product }} may not arrive. On {{ $labels.node }}:
            `redis-cli -p 26379 SENTINEL PENDING-SCRIPTS` lists those that wait for a retry, and
            `grep script /var/log/codis/codis-sentinel.log` shows signal and exit code of those that
            are not retried.

      - alert: CodisSentinelCannotWrite
        expr: codis_sentinel_disk_refuses == 1
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: 'The sentinel on {{ $labels.node }} cannot write its state.'
          description: >-
            It does not vote, as if it were down. On {{ $labels.node }}: `df /var/lib/codis`, and
            `tail /var/log/codis/codis-sentinel.log`.

      - alert: CodisMoveStuck
        # A slot takes seconds, a very large one minutes.
        expr: |
          sum by (product) (codis_dashboard_slots{state!~"open|offline"}) > 0
          and sum by (product) (increase(codis_dashboard_slots_moved_total[5m])) == 0
        for: 10m
        keep_firing_for: 2m
        labels: {severity: warn}
        annotations:
          summary: '{{ $value }} slots of {{ $labels.product }} are migrating or queued, and none has finished for 15 minutes.'
          description: >-
            Clients are served. `codis-admin stats` has the error of each slot in slot_action;
            `codis-admin slots resume` resumes migrations that were paused, and
            `codis-admin slots cancel SLOT` cancels one.

      - alert: CodisCertificateExpiring
        # Proxies, sentinels, dashboards, codis-fe and codis-ha export this time if they use TLS. The
        # limit is 21 days; lower it if certificates are renewed later than that.
        expr: min by (product, job, node) ({__name__=~"codis_(proxy|sentinel|dashboard|fe|ha)_tls_expiry_timestamp_seconds"}) - time() < 21 * 86400
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: 'A TLS certificate of {{ $labels.job }} on {{ $labels.node }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.'
          description: >-
            With an expired certificate, new connections within {{ $labels.product }} or from its clients fail.
            Replace the certificate or CA file on {{ $labels.node }}; the process loads it without a restart.
            If the alert continues, the log of the process says why it rejects the new file.

      - alert: CodisBackupBehind
        # Only with `codis-admin backup follow`.
        expr: |
          max by (product, code, object) (codis_dashboard_finding{code=~"backup-stale|backup-gap"})
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: 'The backup of {{ $labels.product }} in {{ $labels.object }} is stale, or has a gap.'
          description: >-
            Some recent times cannot be restored. `codis-admin status` shows the cause, and the follower's log
            has the details.

      - alert: CodisBackupOld
        # Only with the backup timer of the playbooks. The time is 0 until the first backup is complete.
        expr: |
          time() - max by (product, node) (codis_backup_last_timestamp_seconds)
          > max by (product, node) (codis_backup_age_seconds_max)
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: '{{ $labels.node }} has no recent complete backup of {{ $labels.product }}.'
          description: >-
            A restore would lose all writes since the last backup, if there is one. On {{ $labels.node }}:
            `journalctl -u codis-backup` says why backups fail, `systemctl status codis-backup.timer` when
            the next one is due, and `systemctl start codis-backup` takes one now.
