# Tests of alerts.yml: promtool test rules packaging/prometheus/*_test.yml
# Each test lists all alerts that fire, so it also shows which do not.
rule_files: [alerts.yml]
tests:
  - name: no target has ever been found
    interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: 1+0x10}
    promql_expr_test:
      - expr: &firing group without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="HandfastAbsent"}', value: 1}

  - name: a server is down or hides its metrics, also in a job with other programs
    interval: 1m
    input_series:
      - {series: 'up{job="handfast", instance="a"}', values: 0+0x10}
      - {series: 'up{job="handfast", instance="b"}', values: 1+0x10}
      - {series: 'up{job="pods", instance="c"}', values: 1 0+0x9}
      - {series: 'handfast_build_info{job="pods", instance="c"}', values: 1 stale}
      - {series: 'up{job="pods", instance="other"}', values: 0+0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HandfastDown", instance="a"}', value: 1}
          - {labels: '{alertname="HandfastMetricsHidden", instance="b"}', value: 1}
          - {labels: '{alertname="HandfastDown", instance="c"}', value: 1}

  - name: all pods of one queue manager are gone, and a pod of another is replaced
    interval: 1m
    input_series:
      - {series: 'up{queue_manager="gone", instance="a"}', values: 1 stale}
      - {series: 'handfast_build_info{queue_manager="gone", instance="a"}', values: 1 stale}
      - {series: 'up{queue_manager="kept", instance="b"}', values: 1 stale}
      - {series: 'handfast_build_info{queue_manager="kept", instance="b"}', values: 1 stale}
      - {series: 'up{queue_manager="kept", instance="c"}', values: _ _ 1+0x8}
      - {series: 'handfast_build_info{queue_manager="kept", instance="c"}', values: _ _ 1+0x8}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HandfastAbsent", queue_manager="gone"}', value: 1}

  - name: consumers are slow, have stopped, or keep up
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: 'handfast_queue_oldest_message_seconds{queue="slow"}', values: 0+54x40}
      - {series: 'handfast_queue_received_total{queue="slow"}', values: 0+10x40}
      - {series: 'handfast_queue_oldest_message_seconds{queue="stopped"}', values: 0+60x40}
      - {series: 'handfast_queue_received_total{queue="stopped"}', values: 7+0x40}
      - {series: 'handfast_queue_oldest_message_seconds{queue="fast"}', values: 2+0x40}
      - {series: 'handfast_queue_received_total{queue="fast"}', values: 0+100x40}
      - {series: 'handfast_queue_oldest_message_seconds{queue="dead-letter"}', values: 0+60x40}
      - {series: 'handfast_queue_received_total{queue="dead-letter"}', values: 0+0x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HandfastQueueBehind", queue="slow"}', value: 1}
          - {labels: '{alertname="HandfastQueueUnread", queue="stopped"}', value: 1}

  - name: a standby and a follower fall behind, which only the leader reports
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: 'handfast_member_is_leader{instance="a"}', values: 1+0x10}
      - {series: 'handfast_member_standby{instance="a", member="far"}', values: 1+0x10}
      - {series: 'handfast_member_behind_seconds{instance="a", member="far"}', values: 0+60x10}
      - {series: 'handfast_member_standby{instance="a", member="b"}', values: 0+0x10}
      - {series: 'handfast_member_behind_seconds{instance="a", member="b"}', values: 0+60x10}
      - {series: 'handfast_member_is_leader{instance="b"}', values: 0+0x10}
      - {series: 'handfast_member_standby{instance="b", member="far"}', values: 1+0x10}
      - {series: 'handfast_member_behind_seconds{instance="b", member="far"}', values: 0+60x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HandfastStandbyBehind", instance="a", member="far"}', value: 1}
          - {labels: '{alertname="HandfastMemberBehind", instance="a", member="b"}', value: 1}

  - name: commits wait for a standby at one server, and go on without one at another
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: 'handfast_standby_wait_seconds{instance="a"}', values: 0 0 1 61}
      - {series: 'handfast_standby_wait_suspended{instance="b"}', values: 0 0 0 1}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="HandfastCommitsWaitForStandby", instance="a"}', value: 1}
          - {labels: '{alertname="HandfastStandbyWaitSuspended", instance="b"}', value: 1}

  - name: a single server with a standby needs no redundancy until it has another member
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: handfast_member_is_leader, values: 1+0x20}
      - {series: handfast_members_may_fail, values: 0+0x20}
      - {series: 'handfast_member_reachable{member="a"}', values: 1+0x20}
      - {series: 'handfast_member_reachable{member="far"}', values: 1+0x20}
      - {series: 'handfast_member_standby{member="far"}', values: 1+0x20}
      - {series: 'handfast_member_reachable{member="b"}', values: _x10 0+0x10}
      - {series: 'handfast_member_problems{member="b"}', values: _x10 1+0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HandfastNoRedundancy"}', value: 1}
          - {labels: '{alertname="HandfastMemberProblem", member="b"}', value: 1}

  - name: a certificate and a key expire in 20 and 7 days, and an identity provider fails
    interval: 1m
    input_series:
      - {series: up, values: 1+0x70}
      - {series: handfast_build_info, values: 1+0x70}
      - {series: handfast_certificate_ends_seconds, values: 1728000+0x70}
      - {series: handfast_key_ends_seconds, values: 604800+0x70}
      - {series: handfast_issuers_failing, values: 0+0x54 1+0x15}
    promql_expr_test:
      - {expr: *firing, eval_time: 60m, exp_samples: []}
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="HandfastCertificateExpires"}', value: 1}
          - {labels: '{alertname="HandfastKeyExpires"}', value: 1}
          - {labels: '{alertname="HandfastIssuerFailing"}', value: 1}

  - name: a server runs out of resources after 20 minutes
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: handfast_disk_reserve_bytes, values: 100+0x40}
      - {series: handfast_disk_free_bytes, values: 400+0x19 99+0x20}
      - {series: 'handfast_disk_refuses_messages{instance="a"}', values: 0+0x19 1+0x20}
      - {series: 'handfast_disk_refuses_remote_messages{instance="a"}', values: 0+0x19 1+0x20}
      - {series: 'handfast_disk_refuses_messages{instance="b"}', values: 0+0x40}
      - {series: 'handfast_disk_refuses_remote_messages{instance="b"}', values: 0+0x19 1+0x20}
      - {series: handfast_max_stored_used_percent, values: 89+0x19 90+0x20}
      - {series: handfast_memory_bytes_limit, values: 100+0x40}
      - {series: handfast_memory_bytes, values: 90+0x19 91+0x20}
      - {series: handfast_sessions_limit, values: 100+0x40}
      - {series: handfast_sessions, values: 80+0x19 81+0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 19m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HandfastDiskLow"}', value: 1}
          - {labels: '{alertname="HandfastDiskRefusesMessages", instance="a"}', value: 1}
          - {labels: '{alertname="HandfastDiskRefusesRemoteMessages", instance="b"}', value: 1}
          - {labels: '{alertname="HandfastMaxStoredHigh"}', value: 1}
          - {labels: '{alertname="HandfastMemoryHigh"}', value: 1}
          - {labels: '{alertname="HandfastConnectionsHigh"}', value: 1}

  - name: long jobs raise no alert, whether other messages wait or pass
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: handfast_locked_oldest_seconds, values: 0+60x40}
      - {series: handfast_locked_near_timeout_seconds, values: 0+0x40}
      - {series: 'handfast_queue_oldest_message_seconds{queue="wait"}', values: 0+60x40}
      - {series: 'handfast_queue_received_total{queue="wait"}', values: 7+0x40}
      - {series: 'handfast_queue_messages{queue="wait"}', values: 3+0x40}
      - {series: 'handfast_queue_locked{queue="wait"}', values: 1+0x40}
      - {series: 'handfast_queue_oldest_message_seconds{queue="pass"}', values: 0+60x40}
      - {series: 'handfast_queue_received_total{queue="pass"}', values: 7+1x40}
      - {series: 'handfast_queue_messages{queue="pass"}', values: 1+0x40}
      - {series: 'handfast_queue_locked{queue="pass"}', values: 1+0x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 40m, exp_samples: []}

  - name: messages and transactions stop after 20 minutes
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: handfast_locked_near_timeout_seconds, values: 300+0x19 301+0x20}
      - {series: handfast_messages_dead_lettered_total, values: 5+0x19 5+1x20}
      - {series: handfast_queue_stalled_messages, values: 0+0x19 1+0x20}
      - {series: handfast_full_refused_total, values: 5+0x19 5+1x20}
      - {series: handfast_clock_jump_seconds, values: 0+0x19 900+0x20}
      - {series: handfast_clock_log_ahead_seconds, values: 0+0x19 900+0x20}
      - {series: handfast_subscriptions_suspended, values: 0+0x19 1+0x20}
      - {series: handfast_transactions_in_doubt_oldest_seconds, values: 120+0x19 121+0x20}
      - {series: handfast_branches_in_doubt_oldest_seconds, values: 120+0x19 121+0x20}
      - {series: handfast_resource_attached, values: 1+0x19 0+0x20}
      - {series: handfast_resource_lost_commits, values: 0+0x19 1+0x20}
      - {series: handfast_outbox_waiting_seconds, values: 29+0x19 30+0x20}
      - {series: handfast_member_has_leader, values: 1+0x19 0+0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 19m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HandfastMessageHeld"}', value: 1}
          - {labels: '{alertname="HandfastDeadLetters"}', value: 1}
          - {labels: '{alertname="HandfastQueueStalled"}', value: 1}
          - {labels: '{alertname="HandfastQueueFull"}', value: 1}
          - {labels: '{alertname="HandfastClockJumped"}', value: 1}
          - {labels: '{alertname="HandfastLogTimeAhead"}', value: 1}
          - {labels: '{alertname="HandfastSubscriptionSuspended"}', value: 1}
          - {labels: '{alertname="HandfastTransactionInDoubt"}', value: 1}
          - {labels: '{alertname="HandfastBranchInDoubt"}', value: 1}
          - {labels: '{alertname="HandfastResourceDown"}', value: 1}
          - {labels: '{alertname="HandfastResourceLostCommits"}', value: 1}
          - {labels: '{alertname="HandfastOutboxWaiting"}', value: 1}
          - {labels: '{alertname="HandfastNoLeader"}', value: 1}

  - name: a remote is paused for 20 minutes, and then other servers fail
    interval: 1m
    input_series:
      - {series: handfast_build_info, values: 1+0x40}
      - {series: up, values: 1+0x40}
      - {series: handfast_remote_paused, values: 1+0x19 0+0x20}
      - {series: handfast_remote_connected, values: 0+0x40}
      - {series: handfast_remote_quiet, values: 0+0x40}
      - {series: handfast_remote_stopped, values: 0+0x40}
      - {series: handfast_remote_oldest_seconds, values: 901+0x40}
      - {series: 'handfast_remote_stopped{remote="b"}', values: 0+0x19 1+0x20}
      - {series: handfast_remote_unconfirmed, values: 0+0x19 1+0x20}
      - {series: handfast_remote_refused_total, values: 5+0x19 5+1x20}
      - {series: handfast_machines_without_route, values: 0+0x19 1+0x20}
      - {series: handfast_transit_oldest_seconds, values: 900+0x19 901+0x20}
      - {series: handfast_directory_problem, values: 0+0x19 1+0x20}
      - {series: handfast_remote_orphans, values: 0+0x19 1+0x20}
      - {series: handfast_machines_silent, values: 0+0x19 1+0x20}
      - {series: handfast_report_refused, values: 0+0x19 1+0x20}
      - {series: 'handfast_queue_oldest_message_seconds{queue="handfast-reports-latest"}', values: 901+0x40}
      - {series: 'handfast_queue_received_total{queue="handfast-reports-latest"}', values: 0+1x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 19m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HandfastRemoteUnreachable"}', value: 1}
          - {labels: '{alertname="HandfastRemoteBehind"}', value: 1}
          - {labels: '{alertname="HandfastRemoteStopped", remote="b"}', value: 1}
          - {labels: '{alertname="HandfastSubscriptionUnconfirmed"}', value: 1}
          - {labels: '{alertname="HandfastRemoteRefuses"}', value: 1}
          - {labels: '{alertname="HandfastMachineWithoutRoute"}', value: 1}
          - {labels: '{alertname="HandfastEnvelopesInTransit"}', value: 1}
          - {labels: '{alertname="HandfastDirectoryProblem"}', value: 1}
          - {labels: '{alertname="HandfastRemoteOrphans"}', value: 1}
          - {labels: '{alertname="HandfastMachineSilent"}', value: 1}
          - {labels: '{alertname="HandfastReportRefused"}', value: 1}
