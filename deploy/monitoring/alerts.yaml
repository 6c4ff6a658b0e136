# Alert rules for Prometheus. The brokers must be scraped as the job mq.
# The job may contain several clusters. A rule that aggregates over brokers must therefore join its series with
# mq:broker_cluster and keep the labels job and cluster_id, or a healthy cluster would hide the faults of another.
# Test them with: promtool test rules alerts.test.yaml
groups:
  - name: mq
    rules:
      # The cluster id that each broker last reported. It is retained while the broker is down, and for an hour after its
      # target has disappeared, so that a cluster that fails completely is still known.
      - record: mq:broker_last_cluster
        expr: >-
          topk by (job, instance) (1, group by (job, instance, cluster_id) (
            mq_cluster_info
            or on (job, instance) (mq:broker_last_cluster and on (job, instance) (up == 0 or last_over_time(mq_cluster_info[1h])))
          ))

      # One series for each broker. While a job has a broker that is too old to export mq_cluster_info, none of its series has
      # a cluster_id. Otherwise a rolling upgrade would split a cluster in two, and one part would lack a controller.
      - record: mq:broker_cluster
        expr: >-
          (mq:broker_last_cluster unless on (job) (mq_build_info unless on (job, instance) mq_cluster_info))
          or on (job, instance) group by (job, instance) (up{job="mq"} or mq_build_info)

      - alert: MqBrokerDown
        expr: up{job="mq"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down or still starting."
          description: Check the broker's log. Do not stop any other broker until this one is ready.

      - alert: MqBrokerRestartsOften
        expr: changes(process_start_time_seconds{job="mq"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
          description: Check the broker's log, and the kernel's log for OOM kills.

      # The range bridges the gap while another broker takes over the health check.
      - alert: MqHealthError
        expr: >-
          max by (job, cluster_id, code) (
            max_over_time(mq_health_findings{severity="error"}[1m])
            * on (job, instance) group_left (cluster_id) mq:broker_cluster
          ) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The health check reports the error {{ $labels.code }}."
          description: Run mqctl cluster health for details and recovery steps.

      - alert: MqHealthWarning
        expr: >-
          max by (job, cluster_id, code) (
            max_over_time(mq_health_findings{severity="warning"}[1m])
            * on (job, instance) group_left (cluster_id) mq:broker_cluster
          ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The health check reports the warning {{ $labels.code }}."
          description: Run mqctl cluster health for details and recovery steps.

      - alert: MqHealthUnknown
        expr: >-
          sum by (job, cluster_id) (
            changes(mq_health_check_timestamp_seconds[5m])
            * on (job, instance) group_left (cluster_id) mq:broker_cluster
          ) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No broker is completing health checks, so the health alerts are out of date."
          description: Check that all brokers are scraped and upgraded, and run mqctl cluster health.

      # The last line applies while no cluster id is known.
      - alert: MqNoController
        expr: >-
          group by (job, cluster_id) (mq:broker_cluster{job="mq", cluster_id!=""})
          unless on (job, cluster_id) (mq:broker_cluster and on (job, instance) mq_controller_led == 1)
          or on () absent(mq_controller_led{job="mq"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The controller has no leader, so topics and replicas cannot be changed."
          description: Run mqctl cluster health to list the brokers that are down, and start them.

      - alert: MqPartitionsLeaderless
        expr: mq_partitions_leaderless > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} partitions without a leader."
          description: Run mqctl cluster health to list the partitions, and mqctl explain partition for recovery steps.

      - alert: MqPartitionsUnderReplicated
        expr: >-
          sum by (job, cluster_id)
          (mq_partitions_under_replicated * on (job, instance) group_left (cluster_id) mq:broker_cluster) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          description: Do not stop any broker. Run mqctl partition list --under-replicated to list the partitions.

      - alert: MqPeerUnreachable
        expr: mq_peer_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach broker {{ $labels.peer }}."
          description: If the unreachable broker is running, check the network and that broker's peer.advertise setting.

      - alert: MqPeerQueueOverflows
        expr: rate(mq_peer_dropped_messages_total[5m]) > 0 and mq_peer_connected == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is repeatedly dropping messages to broker {{ $labels.peer }}."
          description: The receiving broker's network or disk is too slow for the load.

      - alert: MqLeadersKeepChanging
        expr: >-
          sum by (job, cluster_id)
          (rate(mq_leader_changes_total[5m]) * on (job, instance) group_left (cluster_id) mq:broker_cluster) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Leadership has been changing repeatedly for 30 minutes."
          description: Unless restarts, reassignments or new topics explain the changes, check for slow disk syncs and packet loss.

      - alert: MqSyncsSlow
        expr: histogram_quantile(0.99, rate(mq_round_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 disk sync latency on {{ $labels.instance }} exceeds 500 ms."
          description: Check the disk. If other programs write to the file system, set log.syncfs = false.

      # Records are rejected when the free space falls to the reserve, not to zero.
      - alert: MqDiskSpaceLow
        expr: (mq_disk_available_bytes - mq_disk_reserve_bytes) / mq_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left for records."
          description: Expand the disk or lower retention. Run mqctl cluster disks to list the largest topics.

      - alert: MqDiskSpaceCritical
        expr: (mq_disk_available_bytes - mq_disk_reserve_bytes) / mq_disk_size_bytes < 0.05
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left for records."
          description: Expand the disk or lower retention. Run mqctl cluster disks to list the largest topics.

      # A trend alone would fire on every new broker and after every burst, so the disk must also be well filled.
      - alert: MqDiskFillingUp
        expr: >-
          (mq_disk_available_bytes - mq_disk_reserve_bytes) / mq_disk_size_bytes < 0.4
          and predict_linear(mq_disk_available_bytes[6h], 24 * 3600) < mq_disk_reserve_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is predicted to be full within a day."
          description: Expand the disk or lower retention. Run mqctl cluster disks to list the largest topics.

      - alert: MqDiskFillingUpFast
        expr: >-
          (mq_disk_available_bytes - mq_disk_reserve_bytes) / mq_disk_size_bytes < 0.4
          and predict_linear(mq_disk_available_bytes[30m], 2 * 3600) < mq_disk_reserve_bytes
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is predicted to be full within two hours."
          description: Expand the disk or lower retention. Run mqctl cluster disks to list the largest topics.

      - alert: MqDiskFull
        expr: max without (shard) (mq_disk_full) == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          description: Expand the disk, or free space with mqctl topic trim or mqctl topic delete --purge.

      # The whole resident set would include mapped log files, whose pages the kernel reclaims before it kills a process.
      - alert: MqMemoryHigh
        expr: process_resident_memory_anon_bytes / mq_memory_limit_bytes > 0.9
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit."
          description: Give the broker more memory, or move partitions and clients to other brokers.

      - alert: MqMemoryAlarm
        expr: mq_memory_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is blocking producers because its memory is near its limit."
          description: Run mqctl cluster health for details. Give the broker more memory, or move partitions and clients to other brokers.

      - alert: MqMemoryFillingUp
        expr: >-
          process_resident_memory_anon_bytes / mq_memory_limit_bytes > 0.75
          and predict_linear(process_resident_memory_anon_bytes[1h], 4 * 3600) > mq_memory_limit_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is predicted to reach its memory limit within four hours."
          description: Give the broker more memory, or move partitions and clients to other brokers.

      - alert: MqOpenFilesHigh
        expr: process_open_fds{job="mq"} / process_max_fds > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: Run mqctl connection list to look for leaked connections, or raise the limit on open files.

      - alert: MqReplicasCorrupt
        expr: mq_replicas_damaged + mq_replicas_lost > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged or lost."
          description: Check the disk, and run mqctl cluster health for recovery steps.

      - alert: MqClocksDiffer
        expr: abs(mq_peer_clock_behind_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clock skew between {{ $labels.instance }} and broker {{ $labels.peer }} exceeds 30 s."
          description: Correct the inaccurate clock, because append timestamps and retention depend on it.

      - alert: MqTransactionHoldsReadersBack
        expr: >-
          max by (job, cluster_id, topic, partition)
          (mq_partition_last_stable offset 5m * on (job, instance) group_left (cluster_id) mq:broker_cluster)
          == max by (job, cluster_id, topic, partition)
          (mq_partition_last_stable * on (job, instance) group_left (cluster_id) mq:broker_cluster)
          < max by (job, cluster_id, topic, partition)
          (mq_partition_high_watermark offset 5m * on (job, instance) group_left (cluster_id) mq:broker_cluster)
        labels: {severity: warning}
        annotations:
          summary: "An open transaction has blocked consumers of {{ $labels.topic }}/{{ $labels.partition }} for 5 minutes."
          description: Run mqctl cluster health to identify the transaction. If its producer is no longer running, use mqctl transaction abort.

      - alert: MqGroupLags
        expr: >-
          max by (job, cluster_id, group, topic)
          (mq_group_lag_seconds * on (job, instance) group_left (cluster_id) mq:broker_cluster) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The lag of consumer group {{ $labels.group }} on {{ $labels.topic }} exceeds 15 minutes."
          description: Run mqctl explain group to find the cause. Delete the group if it is no longer needed.

      - alert: MqGroupOutOfRange
        expr: >-
          max by (job, cluster_id, group, topic)
          (mq_group_partitions_out_of_range * on (job, instance) group_left (cluster_id) mq:broker_cluster) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Offsets of consumer group {{ $labels.group }} are out of range for {{ $labels.topic }}."
          description: The affected partitions are not consumed until their offsets are reset. Run mqctl explain group for instructions.

      - alert: MqQueueWaits
        expr: >-
          max by (job, cluster_id, group, topic)
          (mq_queue_oldest_age_seconds * on (job, instance) group_left (cluster_id) mq:broker_cluster) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The oldest record in queue {{ $labels.group }} on {{ $labels.topic }} is over 15 minutes old."
          description: Run mqctl explain queue to see which consumer holds the record, or why it is not being delivered.

      - alert: MqQueueHasDeadLetters
        expr: >-
          sum by (job, cluster_id, group, topic)
          (mq_queue_dead_records * on (job, instance) group_left (cluster_id) mq:broker_cluster) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.group }} on {{ $labels.topic }} has dead letters."
          description: Run mqctl queue peek to see the dead letters and their failure reasons, and then redrive or purge them.

      - alert: MqQueueLosesRecords
        expr: >-
          sum by (job, cluster_id, group, topic, cause) (
            increase(mq_queue_discarded_records_total{cause=~"no_route|cycle|target_refused"}[15m])
            * on (job, instance) group_left (cluster_id) mq:broker_cluster
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.group }} on {{ $labels.topic }} is discarding dead letters: {{ $labels.cause }}."
          description: The dead-letter topic or exchange cannot accept or route them. Run mqctl explain queue to find the cause.

      - alert: MqMetricsOmitted
        expr: >-
          label_replace(mq_queues_omitted{reason="limit"} > 0, "setting", "telemetry.queues_max", "", "")
          or label_replace(mq_partitions_omitted{reason="limit"} > 0, "setting", "telemetry.partitions_max", "", "")
          or label_replace(mq_groups_omitted > 0, "setting", "groups.metrics_series_max", "", "")
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} exceeds {{ $labels.setting }}, and omits some metrics."
          description: Alerts cover only the worst queues, partitions or groups. Raise the setting to cover all of them.

      - alert: MqBackupOverdue
        expr: >-
          max by (job, cluster_id)
          (mq_backup_overdue * on (job, instance) group_left (cluster_id) mq:broker_cluster) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No scheduled backup has completed for two backup intervals."
          description: Run mqctl backup status to find the cause.

      - alert: MqStandbyLagging
        expr: >-
          max by (job, cluster_id)
          (mq_standby_lagging * on (job, instance) group_left (cluster_id) mq:broker_cluster) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby is more than two backup intervals behind its primary."
          description: Run mqctl standby status here, and mqctl backup status on the primary.

      - alert: MqStoreFailing
        expr: mq_store_failing == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store."
          description: Records evicted from local disk may be unavailable, and disk usage will grow. Run mqctl cluster health to find the cause.

      - alert: MqUploadsFallBehind
        expr: mq_upload_waiting_bytes > 1e10 and deriv(mq_upload_waiting_bytes[30m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The upload backlog on {{ $labels.instance }} exceeds 10 GB and is growing."
          description: The object store may not be keeping up with the producers. Run mqctl backup status to check it for problems.

      - alert: MqArchiveDamaged
        expr: >-
          max by (job, cluster_id)
          (mq_archive_damaged * on (job, instance) group_left (cluster_id) mq:broker_cluster) == 1
        labels: {severity: critical}
        annotations:
          summary: "The object store has missing or corrupt objects."
          description: Run mqctl cluster health for recovery steps, and mqctl backup verify --deep to list all affected objects.

      - alert: MqBackupIncomplete
        expr: >-
          max by (job, cluster_id)
          (mq_backup_incomplete * on (job, instance) group_left (cluster_id) mq:broker_cluster) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The latest backup is missing partitions."
          description: Run mqctl cluster health to list the missing partitions. The last complete backup is retained in the meantime.

      - alert: MqArchiveContested
        expr: >-
          max by (job, cluster_id)
          (mq_archive_contested * on (job, instance) group_left (cluster_id) mq:broker_cluster) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Another cluster appears to be using the archive, so deletions from it are suspended."
          description: Stop the other cluster permanently, and then run mqctl store claim.

      - alert: MqCertificateExpires
        expr: mq_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within two weeks."
          description: Run mqctl cluster health to identify the certificate file, and replace it. No restart is required.
