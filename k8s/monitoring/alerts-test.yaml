# Unit tests of alerts.yaml: `promtool test rules alerts-test.yaml`.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster, beside an etcd without a leader
    interval: 1m
    input_series:
      - {series: 'setstone_build_info{job="s", instance="0", version="1"}', values: 1x180}
      - {series: 'setstone_build_info{job="s", instance="1", version="1"}', values: 1x180}
      - {series: 'etcd_server_has_leader{job="s", instance="0"}', values: 1x180}
      - {series: 'etcd_server_has_leader{job="s", instance="1"}', values: 0x3 1x177}
      - {series: 'etcd_server_has_leader{job="etcd", instance="9"}', values: 0x180}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="9", alarm_type="NOSPACE"}', values: 1x180}
      - {series: 'setstone_ready{job="s", instance="0"}', values: 1x180}
      - {series: 'setstone_ready{job="s", instance="1"}', values: 0x5 1x175}
      - {series: 'setstone_needs_operator{job="s", instance="0"}', values: 0x180}
      - {series: 'setstone_needs_operator{job="s", instance="1"}', values: 1x2 0x178}
      - {series: 'setstone_disk_sick{job="s", instance="0"}', values: 0x180}
      - {series: 'setstone_disk_sick{job="s", instance="1"}', values: 0x2 1 0x176}
      - {series: 'setstone_leader_waits{job="s", instance="0", reason="join"}', values: 1x5 0x175}
      - {series: 'setstone_leader_waits{job="s", instance="1", reason="join"}', values: 0x180}
      - {series: 'setstone_member_disk{job="s", instance="0", ordinal="0"}', values: 1x180}
      - {series: 'setstone_member_disk{job="s", instance="0", ordinal="1"}', values: 1x180}
      - {series: 'setstone_disk_free_bytes{job="s", instance="0"}', values: 5000000000x180}
      - {series: 'setstone_disk_free_bytes{job="s", instance="1"}', values: 0x180}
      - {series: 'setstone_disk_needed_bytes{job="s", instance="0"}', values: 3000000000x180}
      - {series: 'setstone_disk_needed_bytes{job="s", instance="1"}', values: 0x180}
      - {series: 'setstone_snapshot_bytes{job="s", instance="0"}', values: 1000000000x180}
      - {series: 'setstone_snapshot_bytes{job="s", instance="1"}', values: 1000000000x180}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="s", instance="0"}', values: 1000000000x180}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="9"}', values: 2000000000x180}
      - {series: 'etcd_server_quota_backend_bytes{job="s", instance="0"}', values: 2147483648x180}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="9"}', values: 2147483648x180}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 2h, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}

  - name: problems that last, beside one that passes, one that needs no person, and two whose alerts are turned off
    interval: 1m
    input_series:
      - {series: 'setstone_problems{job="s", instance="0", code="memory_short", severity="warning"}', values: 1x20 0x9}
      - {series: 'setstone_problems{job="s", instance="0", code="of_a_later_version", severity="critical"}', values: 2x20 0x9}
      - {series: 'setstone_problems{job="s", instance="0", code="certificate_unusable", severity="warning"}', values: 1x13 0x16}
      - {series: 'setstone_problems{job="s", instance="0", code="ordered_ready", severity="info"}', values: 1x30}
      - {series: 'setstone_problems{job="s", instance="0", code="stateful_set_unreadable", severity="warning"}', values: 1x30}
      - {series: 'setstone_problems{job="s", instance="0", code="quorum_in_one_location", severity="warning"}', values: 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: count by (alertname, instance, code, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SetstoneProblem", instance="0", code="memory_short", severity="warning"}', value: 1}
          - {labels: '{alertname="SetstoneProblem", instance="0", code="of_a_later_version", severity="warning"}', value: 1}
      - {expr: ALERTS, eval_time: 21m, exp_samples: []}

  - name: all pods of one cluster are gone, and one pod of another
    interval: 1m
    input_series:
      - {series: 'setstone_build_info{job="s", instance="0", version="1"}', values: 1x5 stale}
      - {series: 'setstone_build_info{job="t", instance="0", version="1"}', values: 1x5 stale}
      - {series: 'setstone_build_info{job="t", instance="1", version="1"}', values: 1x60}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{alertname="SetstoneDown", job="s"}', value: 1}]

  - name: a node holds the quorum for long, and a zone only during a drain
    interval: 1m
    input_series:
      - {series: 'setstone_quorum_in_one_location{job="s", instance="0", kind="node", location="n1", member="s-2"}', values: 1x60}
      - {series: 'setstone_quorum_in_one_location{job="s", instance="1", kind="node", location="n1", member="s-2"}', values: 1x60}
      - {series: 'setstone_quorum_in_one_location{job="s", instance="0", kind="zone", location="a", member="s-3"}', values: 1x10 stale}
      - {series: 'setstone_quorum_in_one_location{job="t", instance="0", kind="zone", location="b"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="SetstoneQuorumInOneLocation", alertstate="firing"}', eval_time: 10m, exp_samples: []}
    alert_rule_test:
      - alertname: SetstoneQuorumInOneLocation
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: s, kind: node, location: n1, member: s-2}
            exp_annotations:
              runbook: docs/zones.md#when-one-node-or-zone-holds-the-quorum
              summary: The loss of the node n1 would stop all writes.
              description: Move the pod s-2, so that no node has half of the voters. That takes three nodes. See docs/zones.md.
          - exp_labels: {severity: warning, job: t, kind: zone, location: b}
            exp_annotations:
              runbook: docs/zones.md#when-one-node-or-zone-holds-the-quorum
              summary: The loss of the zone b would stop all writes.
              description: Bring the failed members back; no move helps before. See docs/zones.md.

  - name: a node holds the quorum while a voter restarts again and again, until the pod is moved
    interval: 1m
    input_series:
      - series: 'setstone_quorum_in_one_location{job="s", kind="node", location="n1", member="s-2"}'
        values: 1x8 stale 1x8 stale 1x8 stale
      - {series: 'setstone_quorum_in_one_location{job="s", kind="node", location="n1"}', values: _x9 1 stale _x8 1 stale}
    promql_expr_test:
      - expr: count by (member) (ALERTS{alertname="SetstoneQuorumInOneLocation", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{member="s-2"}', value: 1}]
      - {expr: 'ALERTS{alertname="SetstoneQuorumInOneLocation"}', eval_time: 30m, exp_samples: []}

  - name: no member knows a leader
    interval: 1m
    input_series:
      - {series: 'setstone_build_info{job="s", instance="0", version="1"}', values: 1x60}
      - {series: 'setstone_build_info{job="s", instance="1", version="1"}', values: 1x60}
      - {series: 'etcd_server_has_leader{job="s", instance="0"}', values: 0x60}
      - {series: 'etcd_server_has_leader{job="s", instance="1"}', values: 0x60}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{alertname="SetstoneNoLeader", job="s"}', value: 1}]

  - name: one of two regions in a job has no leader, and in other jobs only single members have none
    interval: 1m
    input_series:
      - {series: 'setstone_build_info{job="both", instance="east"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="both", instance="east"}', values: 1x9}
      - {series: 'setstone_cluster_id{job="both", instance="east", cluster_id="e"}', values: 1x9}
      - {series: 'setstone_build_info{job="both", instance="west"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="both", instance="west"}', values: 0x9}
      - {series: 'setstone_cluster_id{job="both", instance="west", cluster_id="w"}', values: 1x9}
      - {series: 'setstone_build_info{job="cut-off", instance="0"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="cut-off", instance="0"}', values: 1x9}
      - {series: 'setstone_cluster_id{job="cut-off", instance="0", cluster_id="c"}', values: 1x9}
      - {series: 'setstone_build_info{job="cut-off", instance="1"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="cut-off", instance="1"}', values: 0x9}
      - {series: 'setstone_cluster_id{job="cut-off", instance="1", cluster_id="c"}', values: 1x9}
      - {series: 'setstone_build_info{job="new-pod", instance="0"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="new-pod", instance="0"}', values: 1x9}
      - {series: 'setstone_cluster_id{job="new-pod", instance="0", cluster_id="n"}', values: 1x9}
      - {series: 'setstone_build_info{job="new-pod", instance="1"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="new-pod", instance="1"}', values: 0x9}
      - {series: 'setstone_build_info{job="recovered", instance="0"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="recovered", instance="0"}', values: 1x9}
      - {series: 'setstone_cluster_id{job="recovered", instance="0", cluster_id="r"}', values: 1x9}
      - {series: 'setstone_cluster_id{job="recovered", instance="0", cluster_id="o"}', values: 0x9}
      - {series: 'setstone_build_info{job="recovered", instance="1"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="recovered", instance="1"}', values: 0x9}
      - {series: 'setstone_cluster_id{job="recovered", instance="1", cluster_id="o"}', values: 1x9}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="SetstoneNoLeader", alertstate="firing", job="both", severity="critical"}', value: 1}

  - name: a standby lags beside its primary in one job, and in another a cut-off member has missed a promotion
    interval: 1m
    input_series:
      - {series: 'setstone_follows{job="both", instance="east"}', values: 0x9}
      - {series: 'etcd_server_has_leader{job="both", instance="east"}', values: 1x9}
      - {series: 'setstone_standby_lag_seconds{job="both", instance="east"}', values: 0x9}
      - {series: 'setstone_follows{job="both", instance="west"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="both", instance="west"}', values: 1x9}
      - {series: 'setstone_standby_lag_seconds{job="both", instance="west"}', values: 40+60x9}
      - {series: 'setstone_follows{job="promoted", instance="0"}', values: 0x9}
      - {series: 'etcd_server_has_leader{job="promoted", instance="0"}', values: 1x9}
      - {series: 'setstone_standby_lag_seconds{job="promoted", instance="0"}', values: 0x9}
      - {series: 'setstone_follows{job="promoted", instance="1"}', values: 1x9}
      - {series: 'etcd_server_has_leader{job="promoted", instance="1"}', values: 0x9}
      - {series: 'setstone_standby_lag_seconds{job="promoted", instance="1"}', values: 40+60x9}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="SetstoneStandbyLags", job="both"}', value: 1}]

  - name: a promotion is killed
    interval: 1m
    input_series:
      - {series: 'setstone_problems{job="s", instance="0", code="no_primary", severity="critical"}', values: 0 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="SetstoneNoPrimary", severity="critical"}', value: 1}]

  - name: a majority of the volumes is lost
    interval: 1m
    input_series:
      - {series: 'setstone_needs_operator{job="s", instance="0"}', values: 1x60}
      - {series: 'setstone_needs_operator{job="s", instance="1"}', values: 0x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="SetstoneNeedsOperator", instance="0"}', value: 1}]

  - name: one pod never reads its StatefulSet, and another misses the API server for five minutes
    interval: 1m
    input_series:
      - {series: 'setstone_stateful_set_unreadable{job="s", instance="0"}', values: 1x60}
      - {series: 'setstone_stateful_set_unreadable{job="s", instance="1"}', values: 0x6 1x5 0x47}
      - {series: 'setstone_stateful_set_unreadable{job="s", instance="2"}', values: 0x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{alertname="SetstoneStatefulSetUnreadable", instance="0"}', value: 1}]

  - name: one member is repaired, and another is not
    interval: 1m
    input_series:
      - {series: 'setstone_state_damaged{job="s", instance="0"}', values: 1x60}
      - {series: 'setstone_state_damaged{job="s", instance="1"}', values: 1x3 0x57}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="SetstoneStateDamaged", instance="0"}', value: 1}]

  - name: one disk is sick, its member restarts, and later the disk recovers
    interval: 1m
    input_series:
      - {series: 'setstone_disk_sick{job="s", instance="0"}', values: 0x60}
      - {series: 'setstone_disk_sick{job="s", instance="1"}', values: 1 1 stale 0 1x6 0x49}
    alert_rule_test:
      - alertname: SetstoneDiskSick
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: s, instance: "1"}
            exp_annotations:
              runbook: docs/operating.md#a-sick-disk
              summary: The disk of 1 hangs, or is far slower than those of the other members.
              description: "`setstone status` in the pod of 1 names the disk. Check its volume and its node."
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SetstoneDiskSick", instance="1"}', value: 1}]
      - {expr: ALERTS, eval_time: 20m, exp_samples: []}

  - name: the quota is used up
    interval: 1m
    input_series:
      - {series: 'setstone_build_info{job="s", instance="0", version="1"}', values: 1x60}
      - {series: 'etcd_debugging_server_alarms{job="s", instance="0", alarm_type="NOSPACE", server_id="7"}', values: 1x60}
    promql_expr_test:
      - expr: count by (alertname, alarm_type) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{alertname="SetstoneAlarm", alarm_type="NOSPACE"}', value: 1}]

  - name: one of two members is not ready
    interval: 1m
    input_series:
      - {series: 'setstone_ready{job="s", instance="0"}', values: 1x60}
      - {series: 'setstone_ready{job="s", instance="1"}', values: 0x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="SetstoneMemberNotReady", instance="1"}', value: 1}]

  - name: a pod cannot be placed, and the leader changes meanwhile
    interval: 1m
    input_series:
      - {series: 'setstone_leader_waits{job="s", instance="0", reason="join"}', values: 1x8 0x52}
      - {series: 'setstone_leader_waits{job="s", instance="1", reason="join"}', values: 0x8 1x52}
    promql_expr_test:
      - expr: count by (alertname, reason) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="SetstoneLeaderWaits", reason="join"}', value: 1}]

  - name: a volume was lost
    interval: 1m
    input_series:
      - {series: 'setstone_member_disk{job="s", instance="0", ordinal="2"}', values: 1x10 47x170}
      - {series: 'setstone_member_disk{job="s", instance="1", ordinal="2"}', values: 1x10 47x170}
    promql_expr_test:
      - expr: count by (alertname, ordinal) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="SetstoneDiskReplaced", ordinal="2"}', value: 1}]
      - {expr: ALERTS, eval_time: 2h, exp_samples: []}

  - name: one volume will soon refuse writes, and another has no byte left
    interval: 1m
    input_series:
      - {series: 'setstone_disk_free_bytes{job="s", instance="0"}', values: 1400000000x60}
      - {series: 'setstone_disk_needed_bytes{job="s", instance="0"}', values: 1000000000x60}
      - {series: 'setstone_disk_free_bytes{job="s", instance="1"}', values: 0x60}
      - {series: 'setstone_disk_needed_bytes{job="s", instance="1"}', values: 1000000000x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SetstoneVolumeNearlyFull", instance="0"}', value: 1}
          - {labels: '{alertname="SetstoneVolumeNearlyFull", instance="1"}', value: 1}

  - name: the store grows towards its quota
    interval: 1m
    input_series:
      - {series: 'setstone_build_info{job="s", instance="0", version="1"}', values: 1x60}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="s", instance="0"}', values: 1900000000x60}
      - {series: 'etcd_server_quota_backend_bytes{job="s", instance="0"}', values: 2147483648x60}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="SetstoneQuotaNearlyUsed", instance="0"}', value: 1}]

  - name: a prefix and the leases near their limits, and an audit log loses lines
    interval: 1m
    input_series:
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="0"}', values: 0.5x9 0.95x50}
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="1"}', values: 0.5x9 0.95x50}
      - {series: 'setstone_audit_lost_lines_total{job="s", instance="0"}', values: 0x29 7x30}
      - {series: 'setstone_leases{job="s", instance="0"}', values: 499999x9 500000x50}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="SetstonePrefixLimitNearlyUsed"}', value: 1}
          - {labels: '{alertname="SetstoneAuditLinesLost"}', value: 1}
          - {labels: '{alertname="SetstoneManyLeases"}', value: 1}

  - name: each name of a limit has its own alert
    interval: 1m
    input_series:
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="0"}', values: 0x20}
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="0", limit="pay"}', values: 0.95x20}
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="1", limit="pay"}', values: 0.95x20}
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="0", limit="shop"}', values: 1x20}
      - {series: 'setstone_prefix_limit_used_ratio{job="s", instance="0", limit="mail"}', values: 0.9x20}
    promql_expr_test:
      - expr: count by (alertname, limit) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SetstonePrefixLimitNearlyUsed", limit="pay"}', value: 1}
          - {labels: '{alertname="SetstonePrefixLimitNearlyUsed", limit="shop"}', value: 1}

  - name: backups work, fail long ago, or are off
    interval: 1m
    input_series:
      - {series: 'setstone_backup_interval_seconds{job="s", instance="0"}', values: 3600x240}
      - {series: 'setstone_backup_interval_seconds{job="s", instance="1"}', values: 3600x240}
      - {series: 'setstone_backup_time_seconds{job="s", instance="0"}', values: 0x59 3600x59 7200x59 10800x60}
      - {series: 'setstone_backup_time_seconds{job="s", instance="1"}', values: 0x240}
      - {series: 'setstone_backup_failures_total{job="s", instance="0"}', values: 0x9 1x230}
      - {series: 'setstone_backup_gaps_total{job="s", instance="0"}', values: 0x9 1x230}
      - {series: 'setstone_backup_lag_seconds{job="s", instance="0"}', values: 2x198 20 20 2x39}
      - {series: 'setstone_backup_interval_seconds{job="off", instance="2"}', values: 0x240}
      - {series: 'setstone_backup_time_seconds{job="off", instance="2"}', values: 0x240}
      - {series: 'setstone_backup_failures_total{job="off", instance="2"}', values: 0x240}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 5m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 200m, exp_samples: []}
      - {expr: ALERTS, eval_time: 230m, exp_samples: []}

  - name: backups fail, on a new pod before its first scrape
    interval: 1m
    input_series:
      - {series: 'setstone_backup_failures_total{job="s", instance="0"}', values: 0x89 1x90}
      - {series: 'setstone_backup_failures_total{job="s", instance="1"}', values: _x90 1x90}
      - {series: 'setstone_backup_failures_total{job="s", instance="2"}', values: 0x180}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="SetstoneBackupFailed", instance="0"}', value: 1}
          - {labels: '{alertname="SetstoneBackupFailed", instance="1"}', value: 1}
      - {expr: ALERTS, eval_time: 3h, exp_samples: []}

  - name: backups have stopped, or never began
    interval: 1m
    input_series:
      - {series: 'setstone_backup_interval_seconds{job="stopped", instance="0"}', values: 3600x240}
      - {series: 'setstone_backup_time_seconds{job="stopped", instance="0"}', values: 600x240}
      - {series: 'setstone_backup_interval_seconds{job="never", instance="1"}', values: 3600x240}
      - {series: 'setstone_backup_time_seconds{job="never", instance="1"}', values: 0x240}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 200m
        exp_samples:
          - {labels: '{alertname="SetstoneBackupOverdue", job="stopped"}', value: 1}
          - {labels: '{alertname="SetstoneBackupOverdue", job="never"}', value: 1}

  - name: the object store is away, and another member takes over the uploads meanwhile
    interval: 1m
    input_series:
      - {series: 'setstone_backup_lag_seconds{job="s", instance="0"}', values: 1 60 120 0x10}
      - {series: 'setstone_backup_lag_seconds{job="s", instance="1"}', values: 0 0 0 180 240 1x8}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="SetstoneBackupLags", job="s"}', value: 1}]
      - {expr: ALERTS, eval_time: 6m, exp_samples: []}

  - name: the folder stays unusable through an election, and then a clock is wrong
    interval: 1m
    input_series:
      - {series: 'setstone_backup_folder_unusable{job="s", instance="0"}', values: 1x3 0x40}
      - {series: 'setstone_backup_folder_unusable{job="s", instance="1"}', values: 0x3 1x4 0x35}
      - {series: 'setstone_clock_difference_seconds{job="s", instance="1"}', values: 0x9 3x15 0x18}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="SetstoneBackupUnusable", job="s"}', value: 1}]
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="SetstoneClocksDiffer", job="s"}', value: 1}]
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}

  - name: a chain ends with a gap, on a new pod before its first scrape
    interval: 1m
    input_series:
      - {series: 'setstone_backup_gaps_total{job="old", instance="0"}', values: 0x89 1x90}
      - {series: 'setstone_backup_gaps_total{job="new", instance="1"}', values: _x90 1x90}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="SetstoneBackupGap", job="old"}', value: 1}
          - {labels: '{alertname="SetstoneBackupGap", job="new"}', value: 1}
      - {expr: ALERTS, eval_time: 3h, exp_samples: []}

  - name: one standby is healthy but for a cut-off member, one loses its source and halts, and one has never reached it
    interval: 1m
    input_series:
      - {series: 'setstone_standby_lag_seconds{job="healthy", instance="0"}', values: 2x20}
      - {series: 'setstone_standby_lag_seconds{job="healthy", instance="1"}', values: 2+60x20}
      - {series: 'setstone_standby_lag_seconds{job="lost", instance="0"}', values: 2x4 62+60x9 2x5}
      - {series: 'setstone_standby_halted{job="lost", instance="0"}', values: 0x9 1x4 0x5}
      - {series: 'setstone_standby_lag_seconds{job="new", instance="0"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf 2x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="SetstoneStandbyLags", job="lost"}', value: 1}
          - {labels: '{alertname="SetstoneStandbyLags", job="new"}', value: 1}
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="SetstoneStandbyLags", job="lost"}', value: 1}
          - {labels: '{alertname="SetstoneStandbyHalted", job="lost"}', value: 1}
      - {expr: ALERTS, eval_time: 16m, exp_samples: []}

  - name: an old primary returns and is demoted, and another cluster has a single report and another problem
    interval: 1m
    input_series:
      - {series: 'setstone_problems{job="old", instance="0", code="two_primaries", severity="critical"}', values: 0 1x5 0x5}
      - {series: 'setstone_problems{job="old", instance="1", code="two_primaries", severity="critical"}', values: 0 1x5 0x5}
      - {series: 'setstone_problems{job="old", instance="2", code="two_primaries", severity="critical"}', values: 0x12}
      - {series: 'setstone_standby_halted{job="old", instance="0"}', values: 0x6 1x5}
      - {series: 'setstone_problems{job="other", instance="0", code="two_primaries", severity="critical"}', values: 0 1 1 0x9}
      - {series: 'setstone_problems{job="other", instance="0", code="cannot_follow", severity="warning"}', values: 1x12}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="SetstoneTwoPrimaries", job="old", severity="critical"}', value: 1}
      - expr: count by (alertname, job) (ALERTS)
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="SetstoneStandbyHalted", job="old"}', value: 1}
          - {labels: '{alertname="SetstoneProblem", job="other"}', value: 1}
    alert_rule_test:
      # The text must neither blame the new primary nor advise a second one.
      - alertname: SetstoneStandbyHalted
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: old, severity: critical}
            exp_annotations:
              runbook: docs/standby.md#if-the-source-loses-data
              summary: The cluster old does not follow its source, because it may have the only copy of some writes.
              description: Its source has lost data or is another cluster, or it has the data of a former primary. `setstone snapshot save --allow-unconfirmed` saves that data, and `setstone standby reload` discards it and follows again. Use `setstone standby promote --force` only if clients write to no other cluster.

  - name: a certificate of a year has 14 days left after an hour, and is replaced after two
    interval: 1m
    input_series:
      - {series: 'setstone_certificate_start_time_seconds{job="s", instance="0", port="peer", use="trusted"}', values: -30322800x119 7200x60}
      - {series: 'setstone_certificate_expiry_time_seconds{job="s", instance="0", port="peer", use="trusted"}', values: 1213200x119 31543200x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 59m, exp_samples: []}
      - expr: count by (alertname, instance, port, use) (ALERTS{alertstate="firing"})
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="SetstoneCertificateExpires", instance="0", port="peer", use="trusted"}', value: 1}
      - expr: count by (alertname, instance, port, use) (ALERTS{alertstate="firing"})
        eval_time: 119m
        exp_samples:
          - {labels: '{alertname="SetstoneCertificateExpires", instance="0", port="peer", use="trusted"}', value: 1}
      - {expr: ALERTS, eval_time: 121m, exp_samples: []}

  - name: of two certificates for 150 minutes, one is renewed when a third is left, and the other expires
    interval: 1m
    input_series:
      - {series: 'setstone_certificate_start_time_seconds{job="s", instance="0", port="client", use="server"}', values: 0x180}
      - {series: 'setstone_certificate_expiry_time_seconds{job="s", instance="0", port="client", use="server"}', values: 9000x180}
      - {series: 'setstone_certificate_start_time_seconds{job="s", instance="1", port="client", use="server"}', values: 0x99 6000x80}
      - {series: 'setstone_certificate_expiry_time_seconds{job="s", instance="1", port="client", use="server"}', values: 9000x99 15000x80}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 119m, exp_samples: []}
      - expr: count by (alertname, instance, port, use) (ALERTS{alertstate="firing"})
        eval_time: 121m
        exp_samples:
          - {labels: '{alertname="SetstoneCertificateExpires", instance="0", port="client", use="server"}', value: 1}
      - expr: count by (alertname, instance, port, use) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="SetstoneCertificateExpires", instance="0", port="client", use="server"}', value: 1}
