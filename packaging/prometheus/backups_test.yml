# Tests of the rules for backups. They span a day, which takes too long with an evaluation each minute.
rule_files: [alerts.yml]
evaluation_interval: 1h
tests:
  - name: backups have stopped, were never made, or were last made by a member that is down
    interval: 1h
    input_series:
      - {series: 'up{queue_manager="never"}', values: 1+0x27}
      - {series: 'handfast_build_info{queue_manager="never"}', values: 1+0x27}
      - {series: 'up{queue_manager="old"}', values: 1+0x27}
      - {series: 'handfast_build_info{queue_manager="old"}', values: 1+0x27}
      - {series: 'handfast_last_backup_timestamp_seconds{queue_manager="old"}', values: 0+0x27}
      - {series: 'handfast_last_backup_timestamp_seconds{queue_manager="new", instance="a"}', values: 0+0x27}
      - {series: 'handfast_last_backup_timestamp_seconds{queue_manager="new", instance="b"}', values: _x24 86400 stale}
    promql_expr_test:
      - expr: &firing group without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: []
      - expr: *firing
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="HandfastBackupOld", queue_manager="old"}', value: 1}
          - {labels: '{alertname="HandfastBackupMissing", queue_manager="never"}', value: 1}
