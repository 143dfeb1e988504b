# Prometheus alert rules for Handfast. Add this file to `rule_files`, or copy it and adjust the thresholds.
# docs/operations/monitoring.md explains how to scrape the metrics.
groups:
  - name: handfast-server
    rules:
      - alert: HandfastDown
        expr: up{job="handfast"} == 0 or (up == 0 and on (job, instance) last_over_time(handfast_build_info[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}
          description: Check the service with `systemctl status handfast`, or its pod with `kubectl describe pod`.
      # A target that service discovery has dropped has no `up` series.
      - alert: HandfastAbsent
        expr: >-
          (group by (job, queue_manager) (last_over_time(handfast_build_info[1d])) unless on (job, queue_manager) up)
          or on () absent(handfast_build_info or up{job="handfast"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus finds no server of {{ or $labels.queue_manager $labels.job "Handfast" }}
          description: Its pods are gone, or the scrape job no longer selects them.
      - alert: HandfastMetricsHidden
        expr: up{job="handfast"} == 1 unless on (job, instance) handfast_build_info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The scraper may not read the metrics of {{ $labels.instance }}, so most alerts cannot fire
          description: Grant its user the permission with `handfast user grant NAME GetProperties`.
      - alert: HandfastDiskLow
        expr: handfast_disk_free_bytes < 4 * handfast_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left
          description: Sends are refused when only the reserve is free. `handfast status` shows what takes the space.
      - alert: HandfastDiskRefusesMessages
        expr: handfast_disk_refuses_messages == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} refuses new messages for lack of disk space
          description: Free disk space. Receives and commits still work.
      - alert: HandfastDiskRefusesRemoteMessages
        expr: handfast_disk_refuses_remote_messages == 1 and handfast_disk_refuses_messages == 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} refuses messages for remotes for lack of disk space
          description: Free disk space. `handfast remote list` shows where messages are waiting.
      - alert: HandfastMaxStoredHigh
        expr: handfast_max_stored_used_percent >= 90
        labels: {severity: warning}
        annotations:
          summary: Messages take {{ $value }}% of --max-stored at {{ $labels.instance }}
          description: Sends that do not fit are refused. `handfast queue list` shows the backlog.
      - alert: HandfastMemoryHigh
        expr: handfast_memory_bytes / handfast_memory_bytes_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory
          description: The kernel ends the process at the limit. `handfast status` shows what takes the memory.
      - alert: HandfastConnectionsHigh
        expr: handfast_sessions / handfast_sessions_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has {{ $value | humanizePercentage }} of the connections that it can have
          description: >-
            `handfast connection list` shows the clients. Close idle connections, or raise LimitNOFILE.
      - alert: HandfastCertificateExpires
        expr: handfast_certificate_ends_seconds - time() < 20 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Renew it. The server does not renew a certificate that you supplied.
      - alert: HandfastKeyExpires
        expr: handfast_key_ends_seconds - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A user's key on {{ $labels.instance }} expires within a week, or has expired
          description: >-
            `handfast user list` shows the key. Create a new one with `handfast user key NAME`, and remove the old one.
      - alert: HandfastIssuerFailing
        expr: handfast_issuers_failing > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.instance }} cannot fetch the signing keys of an identity provider
          description: Tokens with a new signing key are refused meanwhile. The server's log gives the cause.
  - name: handfast-messages
    rules:
      - alert: HandfastMessageHeld
        expr: handfast_locked_near_timeout_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: A consumer has held a message for {{ $value | humanizeDuration }}
          description: >-
            `handfast connection list --held-for 5m` shows it. Closing its connection releases the message.
      # The oldest message may be that of a long job, which only the rule above judges.
      - alert: HandfastQueueBehind
        expr: >-
          handfast_queue_oldest_message_seconds{queue!~"dead-letter|handfast-reports-latest"} > 900
          and rate(handfast_queue_received_total[15m]) > 0
          unless handfast_queue_messages == handfast_queue_locked
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The consumers of queue {{ $labels.queue }} are {{ $value | humanizeDuration }} behind
          description: >-
            `handfast queue show NAME` shows the backlog and its failures. Add consumers, or receive in batches.
      - alert: HandfastQueueUnread
        expr: >-
          handfast_queue_oldest_message_seconds{queue!~"dead-letter|handfast-reports-latest"} > 900
          and rate(handfast_queue_received_total[15m]) == 0
          unless min_over_time(handfast_queue_locked[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Nothing is received from queue {{ $labels.queue }}, whose oldest message is {{ $value | humanizeDuration }}
            old
          description: >-
            `handfast connection list --queue NAME` shows its consumers, and `handfast queue keys NAME --blocked` its
            blocked keys.
      - alert: HandfastDeadLetters
        expr: sum without (instance) (increase(handfast_messages_dead_lettered_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Messages are dead-lettered with the reason {{ $labels.reason }}
          description: >-
            `handfast dead-letter groups` shows the errors.
      - alert: HandfastQueueStalled
        expr: handfast_queue_stalled_messages > 0
        labels: {severity: warning}
        annotations:
          summary: Messages of queue {{ $labels.queue }} keep failing
          description: >-
            `handfast queue stalls` shows the error. If the messages are at fault, run `handfast queue reject`.
      - alert: HandfastQueueFull
        expr: increase(handfast_full_refused_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Sends are refused because a queue is full
          description: >-
            `handfast queue list` shows the queue. Add consumers, or raise its quota.
      - alert: HandfastClockJumped
        expr: handfast_clock_jump_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The host's clock has jumped ahead, and a single server follows it after an hour
          description: >-
            Correct the clock or, if it is right, run `handfast clock confirm`.
      - alert: HandfastLogTimeAhead
        expr: handfast_clock_log_ahead_seconds > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The log's time is ahead of the clock, so sends for a fixed time are refused
          description: >-
            Correct the clock or, if it is right, run `handfast clock repair`.
      - alert: HandfastSubscriptionSuspended
        expr: handfast_subscriptions_suspended > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} subscriptions get no messages because their user lacks a permission
          description: >-
            `handfast queue subscriptions TOPIC` shows them. Grant the permission again, or unsubscribe.
  - name: handfast-transactions
    rules:
      - alert: HandfastTransactionInDoubt
        expr: handfast_transactions_in_doubt_oldest_seconds > 120
        labels: {severity: critical}
        annotations:
          summary: A transaction has been in doubt for {{ $value | humanizeDuration }}
          description: >-
            `handfast transaction list --in-doubt` shows what it waits for.
      - alert: HandfastBranchInDoubt
        expr: handfast_branches_in_doubt_oldest_seconds > 120
        labels: {severity: critical}
        annotations:
          summary: A prepared branch has waited {{ $value | humanizeDuration }} for another coordinator
          description: >-
            `handfast transaction list --in-doubt` shows it. Bring its coordinator back.
      - alert: HandfastResourceDown
        expr: handfast_resource_attached == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Resource {{ $labels.resource }} is unavailable
          description: >-
            `handfast resource test NAME` gives the cause.
      - alert: HandfastResourceLostCommits
        expr: handfast_resource_lost_commits > 0
        labels: {severity: critical}
        annotations:
          summary: Database {{ $labels.resource }} has lost commits
          description: >-
            `handfast resource list` gives the time span, and says how to replay it.
      - alert: HandfastOutboxWaiting
        expr: handfast_outbox_waiting_seconds >= 30
        labels: {severity: warning}
        annotations:
          summary: The outbox of {{ $labels.resource }} has been waiting for {{ $value | humanizeDuration }}
          description: >-
            `handfast status` gives the cause.
  - name: handfast-remotes
    rules:
      - alert: HandfastRemoteUnreachable
        expr: handfast_remote_connected + handfast_remote_paused + handfast_remote_quiet + handfast_remote_stopped == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Remote {{ $labels.remote }} is unreachable
          description: >-
            `handfast remote test NAME` gives the cause.
      - alert: HandfastSubscriptionUnconfirmed
        expr: handfast_remote_unconfirmed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Remote {{ $labels.remote }} may lack a subscription
          description: >-
            `handfast remote list` gives the cause and the remedy.
      - alert: HandfastRemoteStopped
        expr: handfast_remote_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: Delivery to remote {{ $labels.remote }} is stopped until an operator acts
          description: >-
            `handfast remote list` gives the cause and the remedy.
      - alert: HandfastRemoteBehind
        expr: handfast_remote_oldest_seconds > 900 and handfast_remote_paused == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Messages have waited {{ $value | humanizeDuration }} for remote {{ $labels.remote }}
          description: >-
            `handfast remote list` shows why they wait.
      - alert: HandfastRemoteRefuses
        expr: increase(handfast_remote_refused_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Remote {{ $labels.remote }} refuses messages
          description: They are dead-lettered here. `handfast dead-letter groups` shows the reasons.
  - name: handfast-directory
    rules:
      - alert: HandfastMachineWithoutRoute
        expr: handfast_machines_without_route > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No route leads from {{ $labels.instance }} to {{ $value }} machines
          description: >-
            `handfast machine list` shows them. Add a link between the sites, a router, or a common network.
      - alert: HandfastEnvelopesInTransit
        expr: handfast_transit_oldest_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Messages for {{ $labels.machine }} have waited {{ $value | humanizeDuration }} at {{ $labels.instance }}
          description: >-
            `handfast route NAME` shows where their way ends. Their sources keep them meanwhile.
      - alert: HandfastRemoteOrphans
        expr: handfast_remote_orphans > 0
        labels: {severity: warning}
        annotations:
          summary: Messages at {{ $labels.instance }} were sent by commits that are lost
          description: Repair the loss at their source. `handfast resource orphans handfast-remotes --no-replay` lists them.
      - alert: HandfastMachineSilent
        expr: handfast_machines_silent > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Machines have stopped reporting to {{ $labels.instance }}
          description: They are down or cut off. `handfast machine reports` names them.
      - alert: HandfastReportRefused
        expr: handfast_report_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The summaries of {{ $labels.instance }} are refused
          description: Its console and its log say what is wrong with `--report-to`.
      - alert: HandfastDirectoryProblem
        expr: handfast_directory_problem == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot publish to its directory
          description: >-
            `handfast directory show` gives the cause and the remedy.
  - name: handfast-cluster
    rules:
      - alert: HandfastNoLeader
        expr: handfast_member_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} knows no leader
          description: It is cut off, or the cluster has no quorum. `handfast member list` shows the members.
      - alert: HandfastNoRedundancy
        expr: >-
          handfast_members_may_fail == 0 and handfast_member_is_leader == 1
          and count without (member) (handfast_member_reachable unless handfast_member_standby == 1) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Another failure would stop the cluster
          description: >-
            `handfast member list` gives the cause.
      - alert: HandfastMemberBehind
        expr: >-
          (handfast_member_behind_seconds > 60 unless handfast_member_standby == 1)
          and ignoring (member) handfast_member_is_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member }} is {{ $value | humanizeDuration }} behind the leader
          description: It is down or cannot keep up. `handfast member list` gives the cause.
      - alert: HandfastMemberProblem
        expr: handfast_member_problems > 0 and ignoring (member) handfast_member_is_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member }} has a problem
          description: >-
            `handfast member list` names the problem.
  - name: handfast-recovery
    rules:
      # For daily backups. Any member can have made the last one, and may be down now.
      - alert: HandfastBackupOld
        expr: >-
          time() - max by (job, queue_manager) (last_over_time(handfast_last_backup_timestamp_seconds[26h])) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: The last backup of {{ or $labels.queue_manager $labels.job }} is {{ $value | humanizeDuration }} old
          description: Read the log of the job that runs `handfast backup`.
      - alert: HandfastBackupMissing
        expr: >-
          group by (job, queue_manager) (last_over_time(handfast_build_info[1h]))
          unless on (job, queue_manager) handfast_last_backup_timestamp_seconds
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: No server of {{ or $labels.queue_manager $labels.job }} has made a backup
          description: Run `handfast backup` every day, or remove this rule.
      - alert: HandfastStandbyBehind
        expr: >-
          handfast_member_behind_seconds > 60 and handfast_member_standby == 1
          and ignoring (member) handfast_member_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Standby {{ $labels.member }} lacks the last {{ $value | humanizeDuration }}
          description: That work would be lost with the main site. `handfast member list` gives the cause.
      - alert: HandfastCommitsWaitForStandby
        expr: handfast_standby_wait_seconds > 10
        labels: {severity: critical}
        annotations:
          summary: Commits have waited for a standby for {{ $value | humanizeDuration }}
          description: Start or add a standby, or restart the server without `--wait-for-standby`.
      - alert: HandfastStandbyWaitSuspended
        expr: handfast_standby_wait_suspended == 1
        labels: {severity: warning}
        annotations:
          summary: Commits go on without a standby
          description: They would be lost with the main site. `handfast member list` gives the cause.
