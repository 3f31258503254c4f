# Alerts about what only Setstone has. The alerts of etcd's mixin work beside them.
#
# `and on (…) setstone_build_info` leaves out etcd's members in the same Prometheus.
# `runbook` is the place in the manual that has the step. The chart can make it a `runbook_url`.
# The line that begins with "Fires when" is the alert's row in docs/reference/monitoring.md.
groups:
  - name: setstone
    rules:
      - alert: SetstoneDown
        # Fires when no pod answers. It also fires if you pause or remove a cluster, and resolves after a day.
        # Pods that are gone have no series, not even `up`.
        expr: |
          max by (namespace, job) (max_over_time(setstone_build_info[1d]))
            unless max by (namespace, job) (setstone_build_info)
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook: docs/errors.md#problems-of-a-member
          summary: No pod of {{ $labels.job }} answers.
          description: "`kubectl describe pods` says why. The alert ends a day after the last answer; silence it if the cluster was paused or removed."
      - alert: SetstoneNoLeader
        # Fires when no member of a cluster knows a leader.
        # The second part finds a cluster without a leader beside a sound one in the same job. A recovered cluster also
        # counts for the id that it has replaced.
        expr: |
          max by (namespace, job) (
            etcd_server_has_leader and on (namespace, job, instance) setstone_build_info
          ) == 0
          or 0 * max by (namespace, job) (
            setstone_cluster_id == 1
              unless on (namespace, job, cluster_id) (
                setstone_cluster_id and on (namespace, job, instance) etcd_server_has_leader == 1
              )
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook: docs/disasters.md#a-lost-majority
          summary: No member knows a leader, so nothing can be written.
          description: A majority of the members is away or cannot reach each other. `setstone status` in any pod says which.
      - alert: SetstoneNeedsOperator
        # Fires when a member waits for manual action. `setstone status` names the command.
        expr: max by (namespace, job, instance) (setstone_needs_operator) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook: k8s/README.md#what-needs-manual-action
          summary: A member waits for manual action.
          description: "`setstone status` in the pod of {{ $labels.instance }} names the command that helps."
      - alert: SetstoneAlarm
        # Fires when an alarm is raised.
        expr: |
          max by (namespace, job, alarm_type) (
            etcd_debugging_server_alarms and on (namespace, job, instance) setstone_build_info
          ) == 1
        labels:
          severity: critical
        annotations:
          runbook: docs/operating.md#alarms
          summary: The alarm {{ $labels.alarm_type }} is raised, and writes are refused.
          description: "`setstone alarm list` names the member. docs/operating.md tells what clears the alarm. With --compact-near-quota, history does not cause NOSPACE, and the alarm ends when keys are deleted; old revisions are lost earlier."
      - alert: SetstoneStateDamaged
        # Fires when damaged data is not repaired.
        expr: max by (namespace, job, instance) (setstone_state_damaged) == 1
        for: 15m
        labels:
          severity: critical
        annotations:
          runbook: docs/operating.md#repair
          summary: The data of {{ $labels.instance }} is damaged, and was not repaired.
          description: The member needs a sound member to repair it. Its log names the file; docs/operating.md tells what to do.
      - alert: SetstoneProblem
        # Fires when a member reports a problem above `info` that has no alert of its own, such as `memory_short`. To accept one problem, silence the alert by its label `code`.
        # The codes that are left out have alerts of their own. If you turn one of those off, this one stays quiet too.
        expr: |
          max by (namespace, job, instance, code) (setstone_problems{
            code!~"no_leader|needs_operator|state_damaged|no_space|corrupt",
            code!~"backup_unusable|standby_halted|two_primaries|no_primary|not_serving|cut_off|member_down",
            code!~"members_missing|disk_sick|quorum_in_one_location|stateful_set_unreadable|backups_fail",
            code!~"uploads_fail|demoted|standby_lags|certificate_expires|audit_lines_lost",
            severity!="info"
          }) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: docs/errors.md#problem-codes
          summary: The member {{ $labels.instance }} has reported the problem {{ $labels.code }} for 15 minutes.
          description: "`setstone status` in its pod names the cause and the next step. docs/errors.md lists the codes."
      - alert: SetstoneDiskSick
        # Fires when a disk hangs, or is far slower than the others. The alert resolves 5 minutes after the disk recovers.
        expr: max by (namespace, job, instance) (setstone_disk_sick) == 1
        # A hung disk fails the liveness probe, and the kubelet restarts the container after 90 s.
        for: 30s
        # The gauge is 0 or absent after that restart, although the disk has not recovered.
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          runbook: docs/operating.md#a-sick-disk
          summary: The disk of {{ $labels.instance }} hangs, or is far slower than those of the other members.
          description: "`setstone status` in the pod of {{ $labels.instance }} names the disk. Check its volume and its node."
      - alert: SetstoneMemberNotReady
        # Fires when a member is not ready.
        expr: max by (namespace, job, instance) (setstone_ready) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: docs/errors.md#problems-of-a-member
          summary: A member is not ready.
          description: "`setstone status` in the pod of {{ $labels.instance }} lists what is missing."
      - alert: SetstoneStatefulSetUnreadable
        # Fires when a pod cannot read its StatefulSet, so a scale-down can stop all writes.
        expr: max by (namespace, job, instance) (setstone_stateful_set_unreadable) == 1
        # An upgrade of the control plane can take the API server away for some minutes.
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: docs/reference/kubernetes.md#the-token-and-the-role
          summary: The pod of {{ $labels.instance }} cannot read its StatefulSet, so a scale-down can stop all writes.
          description: "`setstone status` in the pod says why. Check its token, its Role and the egress to the API server before you scale."
      - alert: SetstoneLeaderWaits
        # Fires when the membership is incomplete.
        expr: max by (namespace, job, reason) (setstone_leader_waits) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: docs/errors.md#problem-codes
          summary: The members are not those that the StatefulSet wants.
          description: |-
            The leader waits, for the reason {{ $labels.reason }} ({{ $value }}): answer and catch_up count members that
            are silent or lag behind, join pods or added members that have not joined, leave members whose pods still run. commit and
            size stand for a change that is not committed, and for a StatefulSet that cannot be read.
      - alert: SetstoneQuorumInOneLocation
        # Fires when one node or zone holds the quorum. The text names the pod to move, if a move can help.
        # `member` is empty while a voter restarts. The range bridges that gap, which would start the wait again.
        expr: >-
          max by (namespace, job, kind, location, member) (max_over_time(setstone_quorum_in_one_location[5m])) == 1
          and on (namespace, job, kind, location) setstone_quorum_in_one_location
        # A drain passes through such states, and the leader moves a vote by itself if a spare runs elsewhere.
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook: docs/zones.md#when-one-node-or-zone-holds-the-quorum
          summary: The loss of the {{ $labels.kind }} {{ $labels.location }} would stop all writes.
          description: >-
            {{ if $labels.member }}Move the pod {{ $labels.member }}, so that no {{ $labels.kind }} has half of the
            voters. That takes three {{ $labels.kind }}s.{{ else }}Bring the failed members back; no move helps before.{{ end }} See docs/zones.md.
      - alert: SetstoneDiskReplaced
        # Fires when a member's disk was replaced within the last hour.
        expr: max by (namespace, job, ordinal) (changes(setstone_member_disk[1h])) > 0
        labels:
          severity: info
        annotations:
          runbook: k8s/README.md#a-lost-volume
          summary: The pod {{ $labels.ordinal }} has another disk than an hour ago.
          description: Its volume was lost, damaged or restored from an older copy, or the pod left and came back. The member has its data again.
      - alert: SetstoneVolumeNearlyFull
        # Fires when a volume's free space is below 1.5 times what its member needs.
        # A member is short when less is free than it needs. Both are 0 if a member does not check its volume.
        expr: |
          setstone_disk_free_bytes < 1.5 * setstone_disk_needed_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: docs/operating.md#a-full-volume
          summary: The volume of {{ $labels.instance }} has {{ $value | humanize1024 }}B left.
          description: When it is full, the member stops following. Writes are refused if no majority has room. Enlarge the volume, or compact and delete.
      - alert: SetstoneQuotaNearlyUsed
        # Fires when the store exceeds 80 % of its quota.
        expr: |
          etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8
            and on (namespace, job, instance) setstone_build_info
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: docs/errors.md#a-full-store
          summary: The store of {{ $labels.instance }} has used {{ $value | humanizePercentage }} of its quota.
          description: At the quota, all members refuse writes that grow the store. Compact and run `setstone defrag`, or raise --quota-backend-bytes. With --compact-near-quota the members compact by themselves, and only live data fills the store; watchers that are far behind must then read again.
      - alert: SetstonePrefixLimitNearlyUsed
        # Fires when a prefix exceeds 90 % of its limit.
        expr: max by (namespace, job, limit) (setstone_prefix_limit_used_ratio) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook: docs/sharing.md#limit-a-prefix
          summary: A prefix in {{ $labels.job }} has used {{ $value | humanizePercentage }} of its limit{{ with $labels.limit }} {{ . }}{{ end }}.
          description: At its limit, writes that grow the prefix fail. `setstone limit list` names it, and `setstone du` shows what fills it.
      - alert: SetstoneManyLeases
        # Fires when the cluster has half of the 1,000,000 leases that it may have.
        expr: max by (namespace, job) (setstone_leases) >= 500000
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook: docs/sharing.md#leases
          summary: The cluster {{ $labels.job }} has {{ $value | humanize }} leases.
          description: At 1,000,000, no client gets a new lease. `setstone top --by user` shows who grants them.
      - alert: SetstoneAuditLinesLost
        # Fires when the audit log has lost lines within the last 10 minutes.
        expr: increase(setstone_audit_lost_lines_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          runbook: docs/sharing.md#who-changed-it
          summary: The audit log of {{ $labels.instance }} has lost lines.
          description: Its file is full, or its reader is too slow. The member's log has the reason.
      - alert: SetstoneCertificateExpires
        # Fires when a certificate expires soon.
        # 14 days before the end, or a fifth of the life if that is shorter. cert-manager renews when a third is left.
        expr: |
          setstone_certificate_expiry_time_seconds - time() < clamp_max(
            (setstone_certificate_expiry_time_seconds - setstone_certificate_start_time_seconds) / 5, 14 * 24 * 3600
          )
        labels:
          severity: warning
        annotations:
          runbook: docs/tls.md#expiry
          summary: A certificate ({{ $labels.use }}) of the {{ $labels.port }} port of {{ $labels.instance }} expires soon, or has expired.
          description: New connections fail after its end. `setstone status` in the pod has the date. Replace the file; the member reads it without a restart.
      - alert: SetstoneBackupFailed
        # Fires when a backup has failed within the last hour.
        # A member tries again within 30 minutes. `increase` misses what a new pod has counted before its first scrape.
        expr: |
          max by (namespace, job, instance) (
            increase(setstone_backup_failures_total[1h]) > 0
              or (setstone_backup_failures_total > 0 unless setstone_backup_failures_total offset 1h)
          )
        labels:
          severity: warning
        annotations:
          runbook: docs/backup.md#automatic-backups
          summary: A backup of {{ $labels.instance }} has failed within the last hour.
          description: "`setstone status` and the log in the pod of {{ $labels.instance }} say why."
      - alert: SetstoneBackupOverdue
        # Fires when there is no backup from the last two backup intervals.
        expr: |
          time() - max by (namespace, job) (setstone_backup_time_seconds)
            > 2 * (max by (namespace, job) (setstone_backup_interval_seconds) > 0)
        # The time is 0 until a new cluster has made its first backup.
        for: 1h
        labels:
          severity: critical
        annotations:
          runbook: docs/backup.md#check-the-backups
          summary: There is no full backup of the last two intervals.
          description: "`setstone events` in any pod shows failed backups, and `setstone snapshot list FOLDER` those that exist."
      - alert: SetstoneBackupLags
        # Fires when uploaded changes are more than 5 seconds behind.
        expr: max by (namespace, job) (setstone_backup_lag_seconds) > 5
        for: 2m
        labels:
          severity: warning
        annotations:
          runbook: docs/reference/backups.md#changes-between-backups
          summary: The writes of the last {{ $value | humanizeDuration }} are in no backup.
          description: The object store is slow or unreachable, or the folder cannot be restored. A total loss would lose these writes. `setstone events` in any pod says why.
      - alert: SetstoneBackupUnusable
        # Fires when a restore from the backup folder would not give this cluster's newest state.
        expr: max by (namespace, job) (setstone_backup_folder_unusable) > 0
        # The leader mends a folder that has lost objects by itself.
        for: 5m
        labels:
          severity: critical
        annotations:
          runbook: docs/reference/backups.md#two-histories-in-one-folder
          summary: A restore from the folder of backups would fail, or would not give this cluster's newest state.
          description: "`setstone status` in any pod says why. Another cluster, or a copy of this one, may use the same folder."
      - alert: SetstoneStandbyLags
        # Fires when a cluster that follows or is demoted is more than 30 seconds behind, or its lag is unknown.
        # A member that is cut off from the others has old figures, and may have missed a promotion. The second part
        # leaves out a primary in the same job, whose lag is 0.
        expr: |
          min by (namespace, job) (setstone_standby_lag_seconds) > 30
          or min by (namespace, job) (
            setstone_standby_lag_seconds
              and on (namespace, job, instance) setstone_follows == 1
              and on (namespace, job, instance) etcd_server_has_leader == 1
          ) > 30
        for: 2m
        labels:
          severity: warning
        annotations:
          runbook: docs/standby.md#check-it
          summary: The standby or demoted cluster {{ $labels.job }} is more than 30 seconds behind its source, or cannot tell.
          description: The source or the link is down, the copier does not run, or a promotion was interrupted. `setstone status` and the copier's log say why. A forced promotion would lose the writes that this cluster lacks.
      - alert: SetstoneStandbyHalted
        # Fires when a standby refuses its source, or a former primary waits for a reload.
        expr: max by (namespace, job) (setstone_standby_halted) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook: docs/standby.md#if-the-source-loses-data
          summary: The cluster {{ $labels.job }} does not follow its source, because it may have the only copy of some writes.
          description: Its source has lost data or is another cluster, or it has the data of a former primary. `setstone snapshot save --allow-unconfirmed` saves that data, and `setstone standby reload` discards it and follows again. Use `setstone standby promote --force` only if clients write to no other cluster.
      - alert: SetstoneTwoPrimaries
        # Fires when a copier reports that both clusters accept writes.
        expr: max by (namespace, job) (setstone_problems{code="two_primaries"}) > 0
        # A single report of a copier counts for a minute.
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook: docs/standby.md#when-the-old-primary-returns
          summary: After a promotion, both {{ $labels.job }} and the source of its copier accept writes.
          description: Their data diverges, and both can grant the same lock. Run `setstone standby demote` in the copier's pod of the cluster that clients must not use.
      - alert: SetstoneNoPrimary
        # Fires when a promotion was interrupted, and neither cluster accepts writes.
        expr: max by (namespace, job) (setstone_problems{code="no_primary"}) > 0
        # A promotion undoes itself after a minute, unless it is killed.
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook: docs/standby.md#switch-over
          summary: A promotion of {{ $labels.job }} was interrupted, and neither cluster accepts writes.
          description: Run `setstone standby promote` again in the copier's pod of the standby.
      - alert: SetstoneClocksDiffer
        # Fires when two members' clocks differ by a second or more.
        expr: max by (namespace, job) (setstone_clock_difference_seconds) >= 1
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook: docs/reference/backups.md#clocks
          summary: The clocks of two members differ by {{ $value | humanizeDuration }}.
          description: A restore to a time relies on them. The log of the leader names the member; synchronize the clock of its node.
      - alert: SetstoneBackupGap
        # Fires when within the last hour, some changes were never uploaded, which leaves a gap in the backups.
        expr: |
          max by (namespace, job) (
            increase(setstone_backup_gaps_total[1h]) > 0
              or (setstone_backup_gaps_total > 0 unless setstone_backup_gaps_total offset 1h)
          )
        labels:
          severity: warning
        annotations:
          runbook: docs/reference/backups.md#changes-between-backups
          summary: The uploaded changes have a gap, and the times in it cannot be restored.
          description: The members start a new chain with a full backup. `setstone snapshot list FOLDER` shows the times that can be reached.
