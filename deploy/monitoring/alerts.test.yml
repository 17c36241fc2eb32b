# Each alert fires when it should, and is silent in a healthy cluster.
rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: a healthy cluster is silent
    interval: 15s
    input_series:
      - {series: 'up{job="aerodb", instance="a"}', values: '1x80'}
      - {series: 'aerodb_raft_is_leader{instance="a"}', values: '1x80'}
      - {series: 'aerodb_raft_is_leader{instance="b"}', values: '0x80'}
      - {series: 'aerodb_replication_lag_seconds{instance="a", peer="2"}', values: '0.2x80'}
      - {series: 'aerodb_disk_size_bytes{instance="a"}', values: '0 100x79'}
      - {series: 'aerodb_disk_headroom_bytes{instance="a"}', values: '0 50x79'}
      - {series: 'aerodb_clock_ahead_seconds{instance="a"}', values: '0.1x80'}
      - {series: 'aerodb_last_backup_timestamp_seconds{instance="a"}', values: '0x80'}
      - {series: 'aerodb_backup_intervals_missed{instance="a"}', values: '0x80'}
      - {series: 'aerodb_backup_archive_behind_seconds{instance="a"}', values: '8x80'}
      - {series: 'aerodb_backup_target_up{instance="a"}', values: '1x80'}
      - {series: 'aerodb_backup_proof_failed{instance="a"}', values: '0x80'}
      - {series: 'aerodb_backup_unproven_seconds{instance="a"}', values: '0x80'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="0.01"}', values: '0+100x80'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="0.5"}', values: '0+100x80'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="+Inf"}', values: '0+100x80'}
    alert_rule_test:
      - {eval_time: 20m, alertname: AerodbNoLeader}
      - {eval_time: 20m, alertname: AerodbNodeGone}
      - {eval_time: 20m, alertname: AerodbReplicaLags}
      - {eval_time: 20m, alertname: AerodbDiskAlmostFull}
      - {eval_time: 20m, alertname: AerodbDiskFullSoon}
      - {eval_time: 20m, alertname: AerodbSlowFsync}
      - {eval_time: 20m, alertname: AerodbClockWrong}
      - {eval_time: 20m, alertname: AerodbBackupOld}
      - {eval_time: 20m, alertname: AerodbBackupsMissed}
      - {eval_time: 20m, alertname: AerodbBackupArchiveBehind}
      - {eval_time: 20m, alertname: AerodbBackupTargetDown}
      - {eval_time: 20m, alertname: AerodbBackupUnproven}

  - name: the cluster misses its own backups
    interval: 1m
    input_series:
      - {series: 'aerodb_backup_intervals_missed{instance="a"}', values: '0x9 1x20 2x30'}
      - {series: 'aerodb_backup_intervals_missed{instance="b"}', values: '0x9 1x20 2x30'}
    alert_rule_test:
      - {eval_time: 30m, alertname: AerodbBackupsMissed}
      - eval_time: 50m
        alertname: AerodbBackupsMissed
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The cluster has missed 2 of its scheduled backups.}

  - name: the target of backups is away
    interval: 15s
    input_series:
      - {series: 'aerodb_backup_archive_behind_seconds{instance="a"}', values: '5x19 15+15x40'}
      - {series: 'aerodb_backup_archive_behind_seconds{instance="b"}', values: '0x60'}
      - {series: 'aerodb_backup_target_up{instance="a"}', values: '1x19 0x40'}
      - {series: 'aerodb_backup_target_up{instance="b"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 7m, alertname: AerodbBackupArchiveBehind}
      - {eval_time: 7m, alertname: AerodbBackupTargetDown}
      - eval_time: 12m
        alertname: AerodbBackupArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: Log archiving is 7m 15s behind.}
      - eval_time: 12m
        alertname: AerodbBackupTargetDown
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The backup destination is unavailable.}

  - name: a backup cannot be restored
    interval: 1m
    input_series:
      - {series: 'aerodb_backup_proof_failed{instance="a"}', values: '0x9 1x30'}
      - {series: 'aerodb_backup_unproven_seconds{instance="a"}', values: '0x9 86400+60x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: AerodbBackupUnproven}
      - eval_time: 20m
        alertname: AerodbBackupUnproven
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: A backup failed verification.}

  - name: an election is no alarm, and no leader is
    interval: 15s
    input_series:
      - {series: 'aerodb_raft_is_leader{instance="a"}', values: '1 1 0 0 0x20'}
      - {series: 'aerodb_raft_is_leader{instance="b"}', values: '0 0 0 1 0x20'}
    alert_rule_test:
      - {eval_time: 30s, alertname: AerodbNoLeader}
      - eval_time: 3m
        alertname: AerodbNoLeader
        exp_alerts: &no_leader
          - exp_labels: {severity: critical}
            exp_annotations: {summary: The cluster has no leader and cannot accept writes.}

  - name: two of three nodes are down, and the third says that it has no majority
    interval: 15s
    input_series:
      - {series: 'up{job="aerodb", instance="a"}', values: '1x20'}
      - {series: 'up{job="aerodb", instance="b"}', values: '1x4 0x15'}
      - {series: 'up{job="aerodb", instance="c"}', values: '1x4 0x15'}
      - {series: 'aerodb_raft_is_leader{instance="a"}', values: '1x4 0x15'}
      - {series: 'aerodb_raft_has_quorum{instance="a"}', values: '1x4 0x15'}
    alert_rule_test:
      - {eval_time: 1m, alertname: AerodbNoLeader}
      - {eval_time: 2m, alertname: AerodbNoLeader, exp_alerts: *no_leader}

  - name: no node can be scraped
    interval: 15s
    input_series:
      - {series: 'up{job="aerodb", instance="a"}', values: '1x4 0x15'}
      - {series: 'up{job="aerodb", instance="b"}', values: '1x4 0x15'}
      - {series: 'aerodb_raft_is_leader{instance="a"}', values: '1x4 stale'}
      - {series: 'aerodb_raft_has_quorum{instance="a"}', values: '1x4 stale'}
    alert_rule_test:
      - {eval_time: 1m, alertname: AerodbNoLeader}
      - {eval_time: 2m, alertname: AerodbNoLeader, exp_alerts: *no_leader}

  - name: read replicas are down, and the voters go on
    interval: 15s
    input_series:
      - {series: 'up{job="aerodb", instance="a"}', values: '1x40'}
      - {series: 'up{job="aerodb", instance="b"}', values: '0x40'}
      - {series: 'up{job="aerodb", instance="c"}', values: '0x40'}
      - {series: 'aerodb_raft_is_leader{instance="a"}', values: '1x40'}
      - {series: 'aerodb_raft_has_quorum{instance="a"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 9m, alertname: AerodbNoLeader}

  - name: one node lags, and a dead node does not count as lagging
    interval: 15s
    input_series:
      - {series: 'up{job="aerodb", instance="a"}', values: '1x40'}
      - {series: 'up{job="aerodb", instance="b"}', values: '1x10 0x30'}
      - {series: 'aerodb_replication_lag_seconds{instance="a", peer="2"}', values: '0x10 0+15x30'}
      - {series: 'aerodb_replication_lag_seconds{instance="a", peer="3"}', values: '0x10 0+15x30'}
      - {series: 'aerodb_peer_silent_seconds{instance="a", peer="2"}', values: '0.5x40'}
      - {series: 'aerodb_peer_silent_seconds{instance="a", peer="3"}', values: '0x10 0+15x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: AerodbNodeGone
        exp_alerts:
          - exp_labels: {severity: warning, job: aerodb, instance: b}
            exp_annotations: {summary: b is unreachable.}
      - eval_time: 7m45s
        alertname: AerodbReplicaLags
        exp_alerts:
          - exp_labels: {severity: warning, peer: "2"}
            exp_annotations: {summary: Node 2 is 5m 0s behind the leader.}

  - name: corruption is repaired on one node and not on the others
    interval: 1m
    input_series:
      - {series: 'aerodb_last_repair_timestamp_seconds{instance="a"}', values: '0x9 600x30'}
      - {series: 'aerodb_storage_damaged{instance="a"}', values: '0x8 1 0x30'}
      - {series: 'aerodb_storage_damaged{instance="b"}', values: '0x9 1x30'}
      - {series: 'aerodb_repair_suspended{instance="c"}', values: '0x9 1x30'}
      - {series: 'aerodb_peer_recovering{instance="a", peer="1"}', values: '0x9 1 0x30'}
      - {series: 'aerodb_peer_recovering{instance="a", peer="3"}', values: '0x9 1x30'}
      - {series: 'aerodb_state_diverged{instance="a"}', values: '0x19 1x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: AerodbStorageRepaired}
      - {eval_time: 11m, alertname: AerodbStorageDamaged}
      - {eval_time: 19m, alertname: AerodbStateDiverged}
      - {eval_time: 19m, alertname: AerodbNodeRecovering}
      - eval_time: 30m
        alertname: AerodbStorageRepaired
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: a repaired corrupted data in the last 24 hours.}
      - eval_time: 30m
        alertname: AerodbStorageDamaged
        exp_alerts:
          - exp_labels: {severity: critical, instance: b}
            exp_annotations: {summary: b has corrupted data that is not repaired.}
          - exp_labels: {severity: critical, instance: c}
            exp_annotations: {summary: c has corrupted data that is not repaired.}
      - eval_time: 30m
        alertname: AerodbNodeRecovering
        exp_alerts:
          - exp_labels: {severity: warning, peer: "3"}
            exp_annotations: {summary: Node 3 is still recovering and cannot vote.}
      - eval_time: 30m
        alertname: AerodbStateDiverged
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: The replicas have different data at the same revision.}

  - name: a setting differs briefly on one node and permanently on another
    interval: 1m
    input_series:
      - {series: 'aerodb_mismatched_settings{instance="a"}', values: '0x4 1 0x4'}
      - {series: 'aerodb_mismatched_settings{instance="b"}', values: '2x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: AerodbSettingsMismatched
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "b has settings that do not match the cluster's."}

  - name: a disk stays at its reserve
    interval: 15s
    input_series:
      - {series: 'aerodb_disk_size_bytes{instance="a"}', values: '1000x100'}
      - {series: 'aerodb_disk_headroom_bytes{instance="a"}', values: '0x100'}
    alert_rule_test:
      - eval_time: 25m
        alertname: AerodbDiskFullSoon
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a is out of disk space, or will be within four hours."}

  - name: a disk fills and is slow
    interval: 15s
    input_series:
      - {series: 'aerodb_disk_size_bytes{instance="a"}', values: '1000x100'}
      - {series: 'aerodb_disk_headroom_bytes{instance="a"}', values: '300-2x100'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="0.1"}', values: '0+90x100'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="0.5"}', values: '0+100x100'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="+Inf"}', values: '0+100x100'}
    alert_rule_test:
      - eval_time: 25m
        alertname: AerodbDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: a has 10% of its disk left.}
      - eval_time: 25m
        alertname: AerodbDiskFullSoon
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a is out of disk space, or will be within four hours."}
      - eval_time: 25m
        alertname: AerodbSlowFsync
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: The p99 fsync latency of a is 460ms.}

  - name: a certificate expires
    interval: 15s
    input_series:
      - {series: 'aerodb_certificate_days_left{instance="a", for="nodes"}', values: '20x4'}
      - {series: 'aerodb_certificate_days_left{instance="a", for="clients"}', values: '21x4'}
    alert_rule_test:
      - eval_time: 1m
        alertname: AerodbCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, for: nodes}
            exp_annotations: {summary: The certificate of a for nodes expires in 20 days.}

  - name: the cluster renews its own certificate, or cannot
    interval: 15s
    input_series:
      - {series: 'aerodb_certificate_days_left{instance="a", for="clients"}', values: '14x8 0x4'}
      - {series: 'aerodb_certificate_days_left{instance="a", for="nodes"}', values: '600x12'}
      - {series: 'aerodb_certificate_order_failures{instance="a"}', values: '0x4 3x3 0x4'}
    alert_rule_test:
      - {eval_time: 1m, alertname: AerodbCertificateExpires}
      - {eval_time: 1m, alertname: AerodbCertificateNotOrdered}
      - eval_time: 2m
        alertname: AerodbCertificateNotOrdered
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a reports 3 failed attempts to obtain the HTTPS certificate."}
      # No order has failed, and there was none in time.
      - eval_time: 3m
        alertname: AerodbCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, for: clients}
            exp_annotations: {summary: The certificate of a for clients expires in 0 days.}

  - name: a certificate has expired
    interval: 15s
    input_series:
      - {series: 'aerodb_certificate_days_left{instance="a", for="clients"}', values: '-1x4'}
    alert_rule_test:
      - eval_time: 1m
        alertname: AerodbCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, for: clients}
            exp_annotations: {summary: The certificate of a for clients has expired.}

  - name: one slow write of an idle cluster is no alarm
    interval: 15s
    input_series:
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="0.1"}', values: '0+1x100'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="0.5"}', values: '0+2x100'}
      - {series: 'aerodb_log_fsync_duration_seconds_bucket{instance="a", le="+Inf"}', values: '0+2x100'}
    alert_rule_test:
      - {eval_time: 20m, alertname: AerodbSlowFsync}

  - name: a clock is wrong
    interval: 15s
    input_series:
      - {series: 'aerodb_clock_ahead_seconds{instance="a"}', values: '-30x20'}
    alert_rule_test:
      - eval_time: 4m
        alertname: AerodbClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The clock of a differs from the majority's by 30s."}

  - name: a receiver takes no changes
    interval: 1m
    input_series:
      - {series: 'aerodb_function_trigger_behind_seconds{instance="a", function="f", collection="c"}', values: '0+60x60'}
      - {series: 'aerodb_function_trigger_room_used_ratio{instance="a", function="f", collection="c"}', values: '0+0.01x60'}
      - {series: 'aerodb_function_trigger_gaps_total{instance="a", function="f", collection="c"}', values: '0x60'}
      - {series: 'aerodb_function_trigger_gaps_total{instance="a", function="g", collection="c"}', values: '0x30 1x30'}
    alert_rule_test:
      - {eval_time: 14m, alertname: AerodbTriggerWaits}
      - eval_time: 25m
        alertname: AerodbTriggerWaits
        exp_alerts:
          - exp_labels: {severity: warning, function: f, collection: c}
            exp_annotations: {summary: 'f has not accepted changes from c for 25m 0s.'}
      - {eval_time: 25m, alertname: AerodbTriggerLosesChanges}
      - eval_time: 40m
        alertname: AerodbTriggerLosesChanges
        exp_alerts:
          - exp_labels: {severity: critical, function: g, collection: c}
            exp_annotations: {summary: 'Undelivered changes from c to g were or will soon be discarded.'}
      - eval_time: 55m
        alertname: AerodbTriggerLosesChanges
        exp_alerts:
          - exp_labels: {severity: critical, function: f, collection: c}
            exp_annotations: {summary: 'Undelivered changes from c to f were or will soon be discarded.'}
          - exp_labels: {severity: critical, function: g, collection: c}
            exp_annotations: {summary: 'Undelivered changes from c to g were or will soon be discarded.'}

  - name: a query approaches a limit
    interval: 1m
    input_series:
      - {series: 'aerodb_query_limit_used_ratio{instance="a"}', values: '0.1x10 0.6x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: AerodbQueryNearLimit}
      - eval_time: 15m
        alertname: AerodbQueryNearLimit
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'A query, function or trigger has used more than half of a limit. Run `aerodb db advisors`.'}

  - name: a replica that cannot catch up
    interval: 1m
    input_series:
      - {series: 'aerodb_peer_falling_behind{instance="a", peer="2"}', values: '0x20'}
      - {series: 'aerodb_peer_falling_behind{instance="c", peer="2"}', values: '1x2 0x17'}
      - {series: 'aerodb_peer_falling_behind{instance="a", peer="3"}', values: '0x20'}
      - {series: 'aerodb_peer_falling_behind{instance="c", peer="3"}', values: '0x9 1x10'}
      - {series: 'aerodb_snapshot_transfers_outrun_total{instance="a"}', values: '0x14 1x5'}
    alert_rule_test:
      - {eval_time: 13m, alertname: AerodbReplicaFallsBehind}
      - {eval_time: 13m, alertname: AerodbSnapshotOutrun}
      - eval_time: 18m
        alertname: AerodbReplicaFallsBehind
        exp_alerts:
          - exp_labels: {severity: critical, peer: "3"}
            exp_annotations: {summary: "Node 3 is falling further behind, and cannot catch up."}
      - eval_time: 18m
        alertname: AerodbSnapshotOutrun
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a had to send a snapshot again, because writes exceeded the log's budget."}
