# Like alerts.test.yml, for what takes days: rules are evaluated more rarely, or this takes minutes.
rule_files: [alerts.yml]
evaluation_interval: 5m

tests:
  - name: a healthy cluster is silent after a week, with a backup each day
    interval: 5m
    input_series:
      - {series: 'up{job="aerodb", instance="a"}', values: '1x2015'}
      - {series: 'aerodb_raft_has_quorum{instance="a"}', values: '1x2015'}
      - {series: 'aerodb_raft_is_leader{instance="a"}', values: '1x2015'}
      - {series: 'aerodb_replication_lag_seconds{instance="a", peer="2"}', values: '0x2015'}
      - {series: 'aerodb_disk_size_bytes{instance="a"}', values: '100000x2015'}
      - {series: 'aerodb_disk_headroom_bytes{instance="a"}', values: '50000-1x2015'}
      - {series: 'aerodb_certificate_days_left{instance="a", for="nodes"}', values: '723x2015'}
      - series: 'aerodb_last_backup_timestamp_seconds{instance="a"}'
        values: '3600x287 90000x287 176400x287 262800x287 349200x287 435600x287 522000x287'
    alert_rule_test:
      - {eval_time: 167h, alertname: AerodbNoLeader}
      - {eval_time: 167h, alertname: AerodbNodeGone}
      - {eval_time: 167h, alertname: AerodbReplicaLags}
      - {eval_time: 167h, alertname: AerodbDiskAlmostFull}
      - {eval_time: 167h, alertname: AerodbDiskFullSoon}
      - {eval_time: 167h, alertname: AerodbCertificateExpires}
      - {eval_time: 167h, alertname: AerodbBackupOld}

  - name: no backup was ever made
    interval: 5m
    input_series:
      - {series: 'aerodb_last_backup_timestamp_seconds{instance="a"}', values: '0x500'}
      - {series: 'aerodb_last_backup_timestamp_seconds{instance="b"}', values: '0x500'}
    alert_rule_test:
      - {eval_time: 90m, alertname: AerodbBackupOld}
      - {eval_time: 24h, alertname: AerodbBackupOld}
      - eval_time: 25h
        alertname: AerodbBackupOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The cluster has never been backed up.}

  - name: a day and a half since the last backup
    interval: 5m
    input_series:
      - {series: 'aerodb_last_backup_timestamp_seconds{instance="a"}', values: '0x11 3600x500'}
      - {series: 'aerodb_last_backup_timestamp_seconds{instance="b"}', values: '0x11 3600x500'}
    alert_rule_test:
      - {eval_time: 36h, alertname: AerodbBackupOld}
      - eval_time: 38h
        alertname: AerodbBackupOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The last successful backup was created 1d 13h 0m 0s ago.}

  - name: no backup was tried for two days
    interval: 5m
    input_series:
      - {series: 'aerodb_backup_proof_failed{instance="a"}', values: '0x620'}
      - {series: 'aerodb_backup_unproven_seconds{instance="a"}', values: '0+300x620'}
    alert_rule_test:
      - {eval_time: 48h, alertname: AerodbBackupUnproven}
      - eval_time: 50h
        alertname: AerodbBackupUnproven
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: No backup has been verified for 2d 2h 0m 0s.}
