# What each alert of conf/prometheus/codis.rules.yml fires on, and what it does not: `promtool test
# rules`. Values come every 15 s, and each list of samples holds all alerts that fire at that time.

rule_files: [../../../../conf/prometheus/codis.rules.yml]
evaluation_interval: 15s

tests:
  - name: a failover gives one warning, and a master that stays away a page after a minute
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_server_up{product="p", group="1", server="s1"}', values: '1x19 0 0 1x59'}
      - {series: 'codis_dashboard_server_master{product="p", group="1", server="s1"}', values: '1x20 0x60'}
      - {series: 'codis_dashboard_server_up{product="p", group="1", server="s2"}', values: '1x80'}
      - {series: 'codis_dashboard_server_master{product="p", group="1", server="s2"}', values: '0x20 1x60'}
      - {series: 'codis_dashboard_group_blocked{product="p", group="1", reason="no-replica-in-step"}', values: '_x19 1x20 _x40'}
      - {series: 'codis_proxy_requests_total{product="p", node="n1"}', values: '0+15000x80'}
      - {series: 'codis_proxy_fails_total{product="p", node="n1"}', values: '0x20 3000x60'}
      - {series: 'codis_proxy_error_replies_by_code_total{product="p", node="n1", code="OOM"}', values: '0x80'}
      - {series: 'codis_sentinel_last_failover_timestamp_seconds{product="p", node="n4", master_name="p-1"}', values: '_x19 299x60'}
      - {series: 'codis_sentinel_last_failover_timestamp_seconds{product="p", node="n5", master_name="p-1"}', values: '_x19 300x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m30s, exp_samples: &failover [{labels: 'ALERTS{alertname="CodisFailover", alertstate="firing", severity="warn", product="p", master_name="p-1"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m, exp_samples: *failover}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: *failover}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: *failover}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}

  - name: a master that nobody replaces
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_server_up{product="p", group="1", server="s1"}', values: '0x80'}
      - {series: 'codis_dashboard_server_master{product="p", group="1", server="s1"}', values: '1x80'}
      - {series: 'codis_dashboard_server_up{product="p", group="1", server="s2"}', values: '0x80'}
      - {series: 'codis_dashboard_server_master{product="p", group="1", server="s2"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 45s, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisMasterDown", alertstate="firing", severity="page", product="p", group="1", server="s1"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisServerDown", alertstate="firing", severity="warn", product="p", group="1", server="s2"}', value: 1}

  - name: errors that go on, made by the proxy or by servers, but not a burst and not those of clients
    interval: 15s
    input_series:
      - {series: 'codis_proxy_requests_total{product="p", node="fails"}', values: '0+1000x80'}
      - {series: 'codis_proxy_fails_total{product="p", node="fails"}', values: '0+20x80'}
      - {series: 'codis_proxy_error_replies_by_code_total{product="p", node="fails", code="OOM"}', values: '0x80'}
      - {series: 'codis_proxy_requests_total{product="p", node="full"}', values: '0+1000x80'}
      - {series: 'codis_proxy_fails_total{product="p", node="full"}', values: '0x80'}
      - {series: 'codis_proxy_error_replies_by_code_total{product="p", node="full", code="OOM"}', values: '0+50x80'}
      - {series: 'codis_proxy_requests_total{product="p", node="burst"}', values: '0+1000x80'}
      - {series: 'codis_proxy_fails_total{product="p", node="burst"}', values: '0x12 500 1000 1500x66'}
      - {series: 'codis_proxy_error_replies_by_code_total{product="p", node="burst", code="WRONGTYPE"}', values: '0+900x80'}
      - {series: 'codis_proxy_error_replies_by_code_total{product="p", node="burst", code="OOM"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples: &errors
          - {labels: 'ALERTS{alertname="CodisRequestsFail", alertstate="firing", severity="page", product="p", node="fails"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisRequestsFail", alertstate="firing", severity="page", product="p", node="full"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m30s, exp_samples: *errors}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: *errors}

  - name: processes that are down, one of each kind or all, but not a restart
    interval: 15s
    input_series:
      - {series: 'up{product="one", job="codis-proxy", node="n4"}', values: '0x80'}
      - {series: 'up{product="one", job="codis-proxy", node="n5"}', values: '1x20 0x2 1x57'}
      - {series: 'up{product="all", job="codis-proxy", node="n4"}', values: '0x80'}
      - {series: 'up{product="all", job="other", node="n4"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m45s
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisProcessDown", alertstate="firing", severity="warn", product="one", job="codis-proxy", node="n4"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisProcessDown", alertstate="firing", severity="warn", product="all", job="codis-proxy", node="n4"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisNoProxy", alertstate="firing", severity="page", product="all"}', value: 1}

  - name: some slots without a server, but not a new product
    interval: 15s
    input_series:
      - {series: 'codis_proxy_slots_offline{product="p", node="n4"}', values: '100x80'}
      - {series: 'codis_proxy_slots_offline{product="new", node="n4"}', values: '1024x80'}
      - {series: 'codis_proxy_slots_offline{product="well", node="n4"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples: [{labels: 'ALERTS{alertname="CodisSlotsOffline", alertstate="firing", severity="page", product="p"}', value: 1}]

  - name: no quorum, as sentinels say or because too few run; one of three may be down
    interval: 15s
    input_series:
      - {series: 'redis_sentinel_master_ckquorum_status{product="split", node="n4", master_name="split-1", message="NOQUORUM"}', values: '0x80'}
      - {series: 'redis_sentinel_master_ckquorum_status{product="split", node="n5", master_name="split-1", message="NOQUORUM"}', values: '0x80'}
      - {series: 'redis_sentinel_master_ckquorum_status{product="well", node="n4", master_name="well-1", message="NOQUORUM"}', values: '0x80'}
      - {series: 'redis_sentinel_master_ckquorum_status{product="well", node="n5", master_name="well-1", message="OK"}', values: '1x80'}
      - {series: 'up{product="well", job="codis-sentinel", node="n4"}', values: '1x80'}
      - {series: 'up{product="well", job="codis-sentinel", node="n5"}', values: '1x80'}
      - {series: 'up{product="well", job="codis-sentinel", node="n6"}', values: '1x10 0x4 1x66'}
      - {series: 'up{product="dead", job="codis-sentinel", node="n4"}', values: '1x80'}
      - {series: 'up{product="dead", job="codis-sentinel", node="n5"}', values: '0x80'}
      - {series: 'up{product="dead", job="codis-sentinel", node="n6"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing", severity="page"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisNoQuorum", alertstate="firing", severity="page", product="split"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisNoQuorum", alertstate="firing", severity="page", product="dead"}', value: 1}

  - name: groups that could not fail over; a replica has 15 minutes to return
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_group_blocked{product="p", group="1", reason="no-replica"}', values: '1x80'}
      - {series: 'codis_dashboard_group_blocked{product="p", group="2", reason="priority-zero"}', values: '1x80'}
      - {series: 'codis_dashboard_group_blocked{product="p", group="3", reason="too-few-sentinels"}', values: '1x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples: [{labels: 'ALERTS{alertname="CodisCannotFailOver", alertstate="firing", severity="page", product="p", group="2", reason="priority-zero"}', value: 1}]
      - expr: 'ALERTS{alertstate="firing", alertname="CodisNoReplica"}'
        eval_time: 16m
        exp_samples: [{labels: 'ALERTS{alertname="CodisNoReplica", alertstate="firing", severity="page", product="p", group="1"}', value: 1}]

  - name: proxies with old slots, an old master or no sentinel; one that is down is not behind
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_proxy_behind{product="p", proxy="a:11080"}', values: '1x80'}
      - {series: 'codis_dashboard_proxy_up{product="p", proxy="a:11080"}', values: '1x80'}
      - {series: 'codis_dashboard_proxy_behind{product="p", proxy="b:11080"}', values: '1x80'}
      - {series: 'codis_dashboard_proxy_up{product="p", proxy="b:11080"}', values: '0x80'}
      - {series: 'codis_dashboard_proxy_behind{product="p", proxy="c:11080"}', values: '0x80'}
      - {series: 'codis_dashboard_proxy_up{product="p", proxy="c:11080"}', values: '1x80'}
      - {series: 'codis_dashboard_group_epoch{product="p", node="n6", group="1"}', values: '3x10 4x70'}
      - {series: 'codis_proxy_group_epoch{product="p", node="n4", group="1"}', values: '3x80'}
      - {series: 'codis_proxy_group_epoch{product="p", node="n5", group="1"}', values: '3x11 4x69'}
      - {series: 'codis_proxy_group_lease{product="p", node="n4", group="1"}', values: '1x30 0x50'}
      - {series: 'codis_proxy_group_lease{product="p", node="n5", group="1"}', values: '1x38 0 1x41'}
      # It has missed the first failover of this group, so it has no epoch.
      - {series: 'codis_dashboard_group_epoch{product="p", node="n6", group="2"}', values: '1x80'}
      - {series: 'codis_proxy_group_lease{product="p", node="n4", group="2"}', values: '1x80'}
      - {series: 'codis_proxy_sentinels{product="p", node="n4"}', values: '3x80'}
      - {series: 'codis_proxy_sentinels_followed{product="p", node="n4"}', values: '0x80'}
      - {series: 'codis_proxy_sentinels{product="p", node="n5"}', values: '0x80'}
      - {series: 'codis_proxy_sentinels_followed{product="p", node="n5"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisProxyBehind", alertstate="firing", severity="page", product="p", proxy="a:11080"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisProxyOldMaster", alertstate="firing", severity="page", product="p", node="n4", group="1"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisProxyOldMaster", alertstate="firing", severity="page", product="p", node="n4", group="2"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisWritesStopped", alertstate="firing", severity="page", product="p", node="n4", group="1"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisProxyWithoutSentinels", alertstate="firing", severity="warn", product="p", node="n4"}', value: 1}

  - name: a proxy cannot load its users
    interval: 15s
    input_series:
      - {series: 'codis_proxy_acl_file_stale{product="p", node="n4"}', values: '1x80'}
      - {series: 'codis_proxy_acl_file_stale{product="p", node="n5"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisProxyUsersStale", alertstate="firing", severity="warn", product="p", node="n4"}', value: 1}

  - name: writes that replicas do not confirm, where that is asked for
    interval: 15s
    input_series:
      - {series: 'codis_proxy_write_ack_failures_total{product="p", node="n4"}', values: '0x10 0+5x70'}
      - {series: 'codis_proxy_write_ack_failures_total{product="p", node="n5"}', values: '0x80'}
      - {series: 'codis_proxy_write_ack_failures_total{product="well", node="n4"}', values: '7x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 6m
        exp_samples: [{labels: 'ALERTS{alertname="CodisWritesNotReplicated", alertstate="firing", severity="page", product="p"}', value: 1}]

  - name: no leader among dashboards that run or not; another one that takes over is none
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_leader{product="none", job="codis-dashboard", node="n5"}', values: '0x80'}
      - {series: 'up{product="none", job="codis-dashboard", node="n5"}', values: '1x80'}
      - {series: 'up{product="dead", job="codis-dashboard", node="n5"}', values: '0x80'}
      - {series: 'codis_dashboard_leader{product="well", job="codis-dashboard", node="n5"}', values: '0x20 1x60'}
      - {series: 'codis_dashboard_leader{product="well", job="codis-dashboard", node="n6"}', values: '1x18 0x62'}
      - {series: 'up{product="well", job="codis-dashboard", node="n5"}', values: '1x80'}
      - {series: 'up{product="well", job="codis-dashboard", node="n6"}', values: '1x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing", alertname!="CodisProcessDown"}'
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisNoLeader", alertstate="firing", severity="warn", product="none"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisNoLeader", alertstate="firing", severity="warn", product="dead"}', value: 1}

  - name: replicas without a link or far behind, but not for the time of a first copy
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_server_linked{product="p", group="1", server="cut"}', values: '0x80'}
      - {series: 'codis_dashboard_server_linked{product="p", group="1", server="copies"}', values: '0x30 1x50'}
      - {series: 'codis_dashboard_server_lag_bytes{product="p", group="1", server="slow"}', values: '99999999x80'}
      - {series: 'codis_dashboard_server_lag_bytes{product="p", group="1", server="well"}', values: '60000000x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisReplicaNotLinked", alertstate="firing", severity="warn", product="p", group="1", server="cut"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisReplicaBehind", alertstate="firing", severity="warn", product="p", group="1", server="slow"}', value: 1}

  - name: memory that is near its limit, and keys that are deleted; no limit is none to be near to
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_server_memory_bytes{product="p", group="1", server="near"}', values: '95x80'}
      - {series: 'codis_dashboard_server_memory_bytes_max{product="p", group="1", server="near"}', values: '100x80'}
      - {series: 'codis_dashboard_server_memory_bytes{product="p", group="1", server="half"}', values: '50x80'}
      - {series: 'codis_dashboard_server_memory_bytes_max{product="p", group="1", server="half"}', values: '100x80'}
      - {series: 'codis_dashboard_server_memory_bytes{product="p", group="1", server="unlimited"}', values: '50x80'}
      - {series: 'codis_dashboard_server_memory_bytes_max{product="p", group="1", server="unlimited"}', values: '0x80'}
      - {series: 'codis_dashboard_server_evicted_keys_total{product="p", group="1", server="near"}', values: '0+10x80'}
      - {series: 'codis_dashboard_server_evicted_keys_total{product="p", group="1", server="half"}', values: '7x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisMemoryNearFull", alertstate="firing", severity="warn", product="p", group="1", server="near"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisEvictsKeys", alertstate="firing", severity="warn", product="p", group="1", server="near"}', value: 1}

  - name: scripts that end with an error, hang, or wait for another run; and a full disk
    interval: 15s
    input_series:
      - {series: 'codis_sentinel_script_errors_total{product="p", node="errors"}', values: '0x20 1x60'}
      - {series: 'codis_sentinel_script_timeouts_total{product="p", node="errors"}', values: '0x80'}
      - {series: 'codis_sentinel_script_errors_total{product="p", node="hangs"}', values: '0x80'}
      - {series: 'codis_sentinel_script_timeouts_total{product="p", node="hangs"}', values: '0x20 1x60'}
      - {series: 'redis_sentinel_scripts_queue_length{product="p", node="waits"}', values: '0x10 1x70'}
      - {series: 'redis_sentinel_scripts_queue_length{product="p", node="well"}', values: '0 1 0 1 0 1 0 1x4 0x80'}
      - {series: 'codis_sentinel_script_errors_total{product="p", node="well"}', values: '5x80'}
      - {series: 'codis_sentinel_script_timeouts_total{product="p", node="well"}', values: '5x80'}
      - {series: 'codis_sentinel_disk_refuses{product="p", node="full"}', values: '1x80'}
      - {series: 'codis_sentinel_disk_refuses{product="p", node="well"}', values: '0x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisScriptFails", alertstate="firing", severity="warn", product="p", node="errors"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisScriptFails", alertstate="firing", severity="warn", product="p", node="hangs"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisScriptFails", alertstate="firing", severity="warn", product="p", node="waits"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisSentinelCannotWrite", alertstate="firing", severity="warn", product="p", node="full"}', value: 1}

  - name: slots that should move and do not
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_slots{product="stuck", state="open"}', values: '1000x80'}
      - {series: 'codis_dashboard_slots{product="stuck", state="offline"}', values: '1x80'}
      - {series: 'codis_dashboard_slots{product="stuck", state="pending"}', values: '23x80'}
      - {series: 'codis_dashboard_slots_moved_total{product="stuck"}', values: '9x80'}
      - {series: 'codis_dashboard_slots{product="moves", state="pending"}', values: '90x80'}
      - {series: 'codis_dashboard_slots_moved_total{product="moves"}', values: '0x10 1x15 2x15 3x15 4x15 5x15'}
      - {series: 'codis_dashboard_slots{product="idle", state="open"}', values: '1024x80'}
      - {series: 'codis_dashboard_slots_moved_total{product="idle"}', values: '9x80'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 19m
        exp_samples: [{labels: 'ALERTS{alertname="CodisMoveStuck", alertstate="firing", severity="warn", product="stuck"}', value: 1}]

  - name: problems that last, but not those of a failover
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_problem{product="p", kind="writes-fail", reason="maxmemory", group="1"}', values: '1x280'}
      - {series: 'codis_dashboard_problem{product="p", kind="writes-fail", reason="noreplicas", group="2"}', values: '_x255 1 1 stale'}
      - {series: 'codis_dashboard_problem{product="p", kind="data-at-risk", reason="single-copy", group="1"}', values: '1x280'}
      - {series: 'codis_dashboard_problem{product="p", kind="data-at-risk", reason="sync-pending", group="0"}', values: '1x280'}
      - {series: 'codis_dashboard_problem{product="p", kind="writes-fail", reason="no-member", group="3"}', values: '1x280'}
      - {series: 'codis_dashboard_problem{product="p", kind="not-fenced", reason="old-proxy", group="0", proxy="a"}', values: '1x280'}
      - {series: 'codis_dashboard_problem{product="p", kind="data-lost", reason="failover", group="2"}', values: '1x280'}
      - {series: 'codis_dashboard_group_lost_bytes{product="p", group="1"}', values: '0x280'}
      - {series: 'codis_dashboard_group_lost_bytes{product="p", group="2"}', values: '4096x280'}
      - {series: 'codis_proxy_ready{product="p", node="n4"}', values: '0x280'}
      - {series: 'codis_proxy_ready{product="p", node="n5"}', values: '1x255 0 0 1x20'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisWritesFail", alertstate="firing", severity="page", product="p", group="1", reason="maxmemory"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisProxyNotReady", alertstate="firing", severity="page", product="p", node="n4"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisDataLost", alertstate="firing", severity="page", product="p", group="2"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisOneCopy", alertstate="firing", severity="warn", product="p", group="1", reason="single-copy"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisSecondFault", alertstate="firing", severity="page", product="p", group="3"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisSyncNotInForce", alertstate="firing", severity="warn", product="p"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisProxyNotFenced", alertstate="firing", severity="warn", product="p"}', value: 1}

  - name: the time with an empty in-sync set
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_problem{product="p", kind="data-at-risk", reason="single-copy", group="1"}', values: '1x40'}
      - {series: 'codis_dashboard_group_single_copy_seconds{product="p", group="1"}', values: '0+15x40'}
    alert_rule_test:
      - alertname: CodisOneCopy
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warn, product: p, group: "1", reason: single-copy}
            exp_annotations:
              summary: 'One more fault would lose data of group 1 of p: single-copy for 6m 0s.'
              description: '`codis-admin status` shows the cause.'

  - name: a backup that is too old or was never taken, but not a recent one or a first one that takes minutes
    interval: 15s
    input_series:
      - {series: 'codis_backup_last_timestamp_seconds{product="old", node="n6"}', values: '60x280'}
      - {series: 'codis_backup_age_seconds_max{product="old", node="n6"}', values: '1800x280'}
      - {series: 'codis_backup_last_timestamp_seconds{product="never", node="n6"}', values: '_x120 0x160'}
      - {series: 'codis_backup_age_seconds_max{product="never", node="n6"}', values: '_x120 1800x160'}
      - {series: 'codis_backup_last_timestamp_seconds{product="recent", node="n6"}', values: '60x99 1500x99 3000x80'}
      - {series: 'codis_backup_age_seconds_max{product="recent", node="n6"}', values: '1800x280'}
      - {series: 'codis_backup_last_timestamp_seconds{product="first", node="n6"}', values: '_x230 0x50'}
      - {series: 'codis_backup_age_seconds_max{product="first", node="n6"}', values: '_x230 1800x50'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 40m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisBackupOld", alertstate="firing", severity="warn", product="old", node="n6"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisBackupOld", alertstate="firing", severity="warn", product="never", node="n6"}', value: 1}

  - name: a stale backup and a gap are warnings, but not the restart of a follower
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_finding{product="p", code="backup-stale", severity="warning", object="s3://a"}', values: '1x20'}
      - {series: 'codis_dashboard_finding{product="p", code="backup-gap", severity="warning", object="s3://b"}', values: '1x20'}
      - {series: 'codis_dashboard_finding{product="p", code="backup-stale", severity="warning", object="s3://c"}', values: '1x1 stale'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisBackupBehind", alertstate="firing", severity="warn", product="p", code="backup-stale", object="s3://a"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisBackupBehind", alertstate="firing", severity="warn", product="p", code="backup-gap", object="s3://b"}', value: 1}

  - name: an overload warns, but a short one and a harmless bulk load do not
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_finding{product="p", code="group-overloaded", severity="warning", object="group-1"}', values: '1x5 stale'}
      - {series: 'codis_dashboard_finding{product="p", code="group-overloaded", severity="warning", object="group-2"}', values: '1 stale'}
      - {series: 'codis_dashboard_finding{product="p", code="group-overloaded", severity="info", object="group-3"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: [{labels: 'ALERTS{alertname="CodisGroupOverloaded", alertstate="firing", severity="warn", product="p", object="group-1"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}

  - name: a standby warns if it is over 30 s behind, or if that is unknown for minutes
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_standby_behind_seconds_max{product="p", node="n5"}', values: '2 30 45+15x6 2x60'}
      - {series: 'codis_dashboard_standby_groups_unknown{product="p", node="n5"}', values: '0x39 1x40'}
      - {series: 'codis_dashboard_standby_behind_seconds_max{product="q", node="n5"}', values: '30x3 45 60 2x74'}
      - {series: 'codis_dashboard_standby_groups_unknown{product="q", node="n5"}', values: '0x39 1x15 0x24'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m15s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: &standby [{labels: 'ALERTS{alertname="CodisStandbyBehind", alertstate="firing", severity="warn", product="p"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 16m30s, exp_samples: *standby}

  - name: a sick process warns at once
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_finding{product="p", code="process-slow", severity="warning", object="s1"}', values: '_ 1x3 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15s, exp_samples: [{labels: 'ALERTS{alertname="CodisProcessSick", alertstate="firing", severity="warn", product="p", code="process-slow", object="s1"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}

  - name: an empty pool of spares warns once across a new leader, but not if it is refilled at once
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_finding{product="p", node="n5", code="no-spare", severity="warning"}', values: '1x7 stale'}
      - {series: 'codis_dashboard_finding{product="p", node="n6", code="no-spare", severity="warning"}', values: '_x10 1x9 stale'}
      - {series: 'codis_dashboard_finding{product="q", node="n5", code="no-spare", severity="warning"}', values: '1x2 stale'}
      - {series: 'codis_dashboard_finding{product="q", node="n5", code="spare-unfit", severity="warning", object="s1"}', values: '1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 45s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: &no_spare [{labels: 'ALERTS{alertname="CodisNoSpare", alertstate="firing", severity="warn", product="p"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m15s, exp_samples: *no_spare}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: *no_spare}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: []}

  - name: a critical finding fires once across an acknowledgement and a new leader, but not a warning or a short one
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_finding{product="p", node="n5", code="master-elsewhere", severity="critical", object="group-1", acknowledged="false"}', values: '1x7 stale'}
      - {series: 'codis_dashboard_finding{product="p", node="n5", code="master-elsewhere", severity="critical", object="group-1", acknowledged="true"}', values: '_x8 1x11 stale'}
      - {series: 'codis_dashboard_finding{product="p", node="n6", code="master-elsewhere", severity="critical", object="group-1", acknowledged="true"}', values: '_x22 1x17 stale'}
      - {series: 'codis_dashboard_finding{product="p", node="n5", code="one-proxy", severity="warning", acknowledged="false"}', values: '1x60'}
      - {series: 'codis_dashboard_finding{product="p", node="n5", code="requests-fail", severity="critical", acknowledged="false"}', values: '1x8 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m45s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: &critical [{labels: 'ALERTS{alertname="CodisCriticalFinding", alertstate="firing", severity="page", product="p", code="master-elsewhere", object="group-1"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m15s, exp_samples: *critical}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: *critical}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m, exp_samples: []}

  - name: a critical finding is no second page beside a specific one of the same product
    interval: 15s
    input_series:
      - {series: 'codis_dashboard_finding{product="p", code="master-down", severity="critical", object="s1"}', values: '1x40'}
      - {series: 'codis_dashboard_server_up{product="p", group="1", server="s1"}', values: '0x40'}
      - {series: 'codis_dashboard_server_master{product="p", group="1", server="s1"}', values: '1x40'}
      - {series: 'codis_dashboard_finding{product="q", code="certificate-invalid", severity="critical"}', values: '1x40'}
    alert_rule_test:
      - alertname: CodisCriticalFinding
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: page, product: q, code: certificate-invalid}
            exp_annotations:
              summary: 'q has the critical finding certificate-invalid.'
              description: 'Clients get errors, data was lost, or no master can be replaced. `codis-admin status` shows the effect and the next step.'

  - name: a certificate of any program that expires within 21 days or has expired, until it is renewed
    interval: 15s
    input_series:
      - {series: 'codis_proxy_tls_expiry_timestamp_seconds{product="p", job="codis-proxy", node="n4"}', values: '1728000x79 7776000x40'}
      - {series: 'codis_proxy_tls_expiry_timestamp_seconds{product="p", job="codis-proxy", node="n5"}', values: '1900800x120'}
      - {series: 'codis_sentinel_tls_expiry_timestamp_seconds{product="p", job="codis-sentinel", node="n4"}', values: '1728000x79 7776000x40'}
      - {series: 'codis_dashboard_tls_expiry_timestamp_seconds{product="p", job="codis-dashboard", node="n5"}', values: '1728000x79 7776000x40'}
      - {series: 'codis_fe_tls_expiry_timestamp_seconds{product="p", job="codis-fe", node="n6"}', values: '60x120'}
      - {series: 'codis_ha_tls_expiry_timestamp_seconds{product="p", job="codis-ha", node="n6"}', values: '174300x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="CodisCertificateExpiring", alertstate="firing", severity="warn", product="p", job="codis-proxy", node="n4"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisCertificateExpiring", alertstate="firing", severity="warn", product="p", job="codis-sentinel", node="n4"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisCertificateExpiring", alertstate="firing", severity="warn", product="p", job="codis-dashboard", node="n5"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisCertificateExpiring", alertstate="firing", severity="warn", product="p", job="codis-fe", node="n6"}', value: 1}
          - {labels: 'ALERTS{alertname="CodisCertificateExpiring", alertstate="firing", severity="warn", product="p", job="codis-ha", node="n6"}', value: 1}
    alert_rule_test:
      - alertname: CodisCertificateExpiring
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warn, product: p, job: codis-fe, node: n6}
            exp_annotations:
              summary: 'A TLS certificate of codis-fe on n6 has expired.'
              description: &renew 'With an expired certificate, new connections within p or from its clients fail. Replace the certificate or CA file on n6; the process loads it without a restart. If the alert continues, the log of the process says why it rejects the new file.'
          - exp_labels: {severity: warn, product: p, job: codis-ha, node: n6}
            exp_annotations:
              summary: 'A TLS certificate of codis-ha on n6 expires in 2d 0h 0m 0s.'
              description: *renew
