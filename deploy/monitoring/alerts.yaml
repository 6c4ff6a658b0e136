# Alert rules for Prometheus. The brokers must be scraped as the job mq.
groups:
  - name: mq
    rules:
      - alert: MqBrokerDown
        expr: up{job="mq"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down or still starting."
          description: Read its log. Stop no other broker until it is ready.

      - alert: MqNoController
        expr: absent(mq_controller_led{job="mq"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The controller has no leader, so topics and replicas cannot be changed."
          description: Start the brokers that are down. mqctl cluster health names them.

      - alert: MqPartitionsLeaderless
        expr: mq_partitions_leaderless > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader for {{ $value }} partitions."
          description: mqctl cluster health names them, and mqctl explain partition says what to do.

      - alert: MqPartitionsUnderReplicated
        expr: sum by (job) (mq_partitions_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have too few replicas in sync."
          description: Stop no broker. mqctl partition list --under-replicated names the partitions.

      - alert: MqPeerUnreachable
        expr: mq_peer_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach broker {{ $labels.peer }}."
          description: If that broker runs, check the network and its peer.advertise.

      - alert: MqPeerQueueOverflows
        expr: rate(mq_peer_dropped_messages_total[5m]) > 0 and mq_peer_connected == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps dropping messages for broker {{ $labels.peer }}."
          description: The network or the disk of that broker is too slow for the load.

      - alert: MqLeadersKeepChanging
        expr: sum by (job) (rate(mq_leader_changes_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Leaders have kept changing for half an hour."
          description: Unless restarts, moves or new topics explain it, look for slow syncs and lost packets.

      - alert: MqSyncsSlow
        expr: histogram_quantile(0.99, rate(mq_round_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs on {{ $labels.instance }} take over half a second."
          description: Check the disk. If other programs write to the file system, set log.syncfs = false.

      - alert: MqDiskFull
        expr: max without (shard) (mq_disk_full) == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          description: Enlarge it, or free space with mqctl topic trim or mqctl topic delete --purge.

      - alert: MqReplicasCorrupt
        expr: mq_replicas_damaged + mq_replicas_lost > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged or lost."
          description: Check the disk. mqctl cluster health says what to do.

      - alert: MqClocksDiffer
        expr: abs(mq_peer_clock_behind_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and broker {{ $labels.peer }} differ by over 30 s."
          description: Correct the wrong clock. Append times and retention depend on it.

      - alert: MqTransactionHoldsReadersBack
        expr: >-
          max by (topic, partition) (mq_partition_last_stable offset 5m) == max by (topic, partition) (mq_partition_last_stable)
          < max by (topic, partition) (mq_partition_high_watermark offset 5m)
        labels: {severity: warning}
        annotations:
          summary: "A transaction has held the readers of {{ $labels.topic }}/{{ $labels.partition }} back for 5 minutes."
          description: mqctl cluster health names it. If its producer is gone, use mqctl transaction abort.

      - alert: MqGroupLags
        expr: max by (group, topic) (mq_group_lag_seconds) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is over 15 minutes behind in {{ $labels.topic }}."
          description: mqctl explain group says why. Delete the group if it is no longer needed.

      - alert: MqGroupOutOfRange
        expr: max by (group, topic) (mq_group_partitions_out_of_range) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Offsets of group {{ $labels.group }} lie outside the log of {{ $labels.topic }}."
          description: These partitions are not read until somebody seeks. mqctl explain group says how.

      - alert: MqQueueWaits
        expr: max by (group, topic) (mq_queue_oldest_age_seconds) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A record of queue {{ $labels.group }} on {{ $labels.topic }} is over 15 minutes old."
          description: mqctl explain queue says who holds it, or why it is not delivered.

      - alert: MqQueueHasDeadLetters
        expr: sum by (group, topic) (mq_queue_dead_records) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.group }} on {{ $labels.topic }} has dead letters."
          description: mqctl queue peek shows them with their reasons. Redrive or purge them.

      - alert: MqQueueLosesRecords
        expr: >-
          sum by (group, topic, cause)
          (increase(mq_queue_discarded_records_total{cause=~"no_route|cycle|target_refused"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.group }} on {{ $labels.topic }} discards dead letters: {{ $labels.cause }}."
          description: Its dead-letter topic or exchange has no place for them. mqctl explain queue says why.

      - alert: MqBackupOverdue
        expr: max(mq_backup_overdue) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No scheduled backup was completed for two intervals."
          description: mqctl backup status says why.

      - alert: MqStoreFailing
        expr: mq_store_failing == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the store."
          description: Evicted records may be out of reach, and the disk fills. mqctl cluster health names the cause.

      - alert: MqUploadsFallBehind
        expr: mq_upload_waiting_bytes > 1e10 and deriv(mq_upload_waiting_bytes[30m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Over 10 GB wait for upload on {{ $labels.instance }}, and they grow."
          description: The store may be slower than the producers. mqctl backup status shows its problems.

      - alert: MqArchiveDamaged
        expr: max(mq_archive_damaged) == 1
        labels: {severity: critical}
        annotations:
          summary: "Objects in the store are missing or corrupt."
          description: mqctl cluster health says what to do, and mqctl backup verify --deep names them all.

      - alert: MqBackupIncomplete
        expr: max(mq_backup_incomplete) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The newest backup lacks partitions."
          description: mqctl cluster health names them. The last complete backup is kept meanwhile.

      - alert: MqArchiveContested
        expr: max(mq_archive_contested) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another cluster seems to use the archive, so nothing is deleted from it."
          description: Stop the other one for good, then run mqctl store claim.

      - alert: MqCertificateExpires
        expr: mq_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within two weeks."
          description: mqctl cluster health names the file. Replace it; no restart is needed.
