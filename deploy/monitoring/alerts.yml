# Prometheus alerts for AeroDB. Scrape every node's /metrics under the job name `aerodb`.
# What to do at each: docs/operations/alerts.md. Check: promtool test rules *.test.yml
groups:
  - name: aerodb
    rules:
      - alert: AerodbNoLeader
        # Nodes that are down say nothing: half of them or more cannot be a majority. A node that
        # has one silences this, so that read replicas may be down.
        expr: >
          (sum(aerodb_raft_is_leader) == 0
          or 2 * sum(up{job="aerodb"}) <= count(up{job="aerodb"}))
          unless on() aerodb_raft_has_quorum == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader and cannot accept writes.

      - alert: AerodbNodeGone
        expr: up{job="aerodb"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable."

      - alert: AerodbReplicaLags
        # The leader reports every replica, and the others report themselves. An unreachable node
        # also falls behind, but AerodbNodeGone covers that.
        expr: >
          max by (peer) (aerodb_replication_lag_seconds) > 10
          unless max by (peer) (aerodb_peer_silent_seconds) >= 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is {{ $value | humanizeDuration }} behind the leader."

      - alert: AerodbReplicaFallsBehind
        expr: max by (peer) (aerodb_peer_falling_behind) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.peer }} is falling further behind, and cannot catch up."

      - alert: AerodbSnapshotOutrun
        expr: increase(aerodb_snapshot_transfers_outrun_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had to send a snapshot again, because writes exceeded the log's budget."

      - alert: AerodbNodeRecovering
        expr: max by (peer) (aerodb_peer_recovering) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is still recovering and cannot vote."

      - alert: AerodbStorageRepaired
        expr: time() - (aerodb_last_repair_timestamp_seconds > 0) < 24 * 60 * 60
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} repaired corrupted data in the last 24 hours."

      - alert: AerodbStorageDamaged
        expr: aerodb_storage_damaged == 1 or aerodb_repair_suspended == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has corrupted data that is not repaired."

      - alert: AerodbStateDiverged
        expr: max(aerodb_state_diverged) > 0
        labels: {severity: critical}
        annotations:
          summary: The replicas have different data at the same revision.

      - alert: AerodbSettingsMismatched
        expr: aerodb_mismatched_settings > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has settings that do not match the cluster's."

      - alert: AerodbDiskAlmostFull
        expr: aerodb_disk_headroom_bytes / (aerodb_disk_size_bytes > 0) < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left."

      - alert: AerodbDiskFullSoon
        expr: >
          predict_linear(aerodb_disk_headroom_bytes[1h], 4 * 3600) < 1
          and aerodb_disk_headroom_bytes / (aerodb_disk_size_bytes > 0) < 0.4
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is out of disk space, or will be within four hours."

      - alert: AerodbSlowFsync
        # Of fewer writes than a hundred, a single slow one would count.
        expr: >
          histogram_quantile(0.99,
            sum by (instance, le) (rate(aerodb_log_fsync_duration_seconds_bucket[5m]))) > 0.1
          and on(instance) increase(aerodb_log_fsync_duration_seconds_bucket{le="+Inf"}[5m]) >= 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}."

      - alert: AerodbBackupOld
        # 0 stands for no backup at all: that counts once it has been so for a day.
        expr: >
          time() - (max(aerodb_last_backup_timestamp_seconds) > 0) > 36 * 3600
          or max(aerodb_last_backup_timestamp_seconds) == 0
          and max(aerodb_last_backup_timestamp_seconds offset 1d) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if eq $value 0.0 }}The cluster has never been backed up.{{ else
            }}The last successful backup was created {{ $value | humanizeDuration }} ago.{{ end }}

      - alert: AerodbBackupsMissed
        # One time is given to a backup that takes long. Every node tells the same.
        expr: max(aerodb_backup_intervals_missed) >= 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has missed {{ $value }} of its scheduled backups."

      - alert: AerodbBackupArchiveBehind
        expr: max(aerodb_backup_archive_behind_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Log archiving is {{ $value | humanizeDuration }} behind."

      - alert: AerodbBackupTargetDown
        expr: min(aerodb_backup_target_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The backup destination is unavailable.

      - alert: AerodbBackupCleanupFailed
        expr: max(aerodb_backup_cleanup_failed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Expired backups could not be deleted.

      - alert: AerodbBackupUnproven
        expr: >
          max(aerodb_backup_proof_failed) == 1
          or max(aerodb_backup_unproven_seconds) > 48 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ if eq $value 1.0 }}A backup failed verification.{{ else
            }}No backup has been verified for {{ $value | humanizeDuration }}.{{ end }}

      - alert: AerodbCertificateExpires
        # The cluster renews those that it has ordered itself, some of them in their last days.
        expr: >-
          aerodb_certificate_days_left{for="nodes"} < 21
          or aerodb_certificate_days_left < 21 unless on (instance) aerodb_certificate_order_failures
          or aerodb_certificate_days_left < 1
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} for {{ $labels.for }} {{ if lt $value 0.0
            }}has expired.{{ else }}expires in {{ $value }} days.{{ end }}

      - alert: AerodbCertificateNotOrdered
        expr: aerodb_certificate_order_failures >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} failed attempts to obtain the HTTPS certificate."

      - alert: AerodbClockWrong
        expr: abs(aerodb_clock_ahead_seconds) > 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the majority's by {{ $value | humanizeDuration }}."

      - alert: AerodbQueryNearLimit
        expr: max(aerodb_query_limit_used_ratio) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A query, function or trigger has used more than half of a limit. Run `aerodb db advisors`."

      - alert: AerodbTriggerWaits
        # A function or webhook whose receiver takes nothing: its changes wait, and are not lost yet.
        expr: max by (function, collection) (aerodb_function_trigger_behind_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.function }} has not accepted changes from {{ $labels.collection }} for {{ $value | humanizeDuration }}.

      - alert: AerodbTriggerLosesChanges
        expr: >
          max by (function, collection) (aerodb_function_trigger_room_used_ratio) > 0.5
          or max by (function, collection) (increase(aerodb_function_trigger_gaps_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            Undelivered changes from {{ $labels.collection }} to {{ $labels.function }} were or will soon be discarded.
