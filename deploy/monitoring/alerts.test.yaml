# Tests of alerts.yaml: promtool test rules alerts.test.yaml
# Each check lists all alerts that have fired up to its time, so a false alarm fails it too.
# Every simulated minute evaluates all rules, so cases share a timeline where they can.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: disks, memory, restarts and limits, one case for each instance
    interval: 1m
    input_series:
      # A disk that is full after 20 hours.
      - series: 'mq_disk_size_bytes{job="mq", instance="slow"}'
        values: 1000x70
      - series: 'mq_disk_reserve_bytes{job="mq", instance="slow"}'
        values: 50x70
      - series: 'mq_disk_available_bytes{job="mq", instance="slow"}'
        values: 410-0.3x70
      # A disk that is full after 90 minutes.
      - series: 'mq_disk_size_bytes{job="mq", instance="fast"}'
        values: 1000x90
      - series: 'mq_disk_reserve_bytes{job="mq", instance="fast"}'
        values: 50x90
      - series: 'mq_disk_available_bytes{job="mq", instance="fast"}'
        values: 950-10x90
      # The reserve does not count as free space.
      - series: 'mq_disk_size_bytes{job="mq", instance="reserve"}'
        values: 1000x15
      - series: 'mq_disk_reserve_bytes{job="mq", instance="reserve"}'
        values: 50x15
      - series: 'mq_disk_available_bytes{job="mq", instance="reserve"}'
        values: 190x15
      # A new broker receives its replicas.
      - series: 'mq_disk_size_bytes{job="mq", instance="new"}'
        values: 1000x90
      - series: 'mq_disk_reserve_bytes{job="mq", instance="new"}'
        values: 50x90
      - series: 'mq_disk_available_bytes{job="mq", instance="new"}'
        values: 1000-20x25 500x64
      # Retention frees what producers write.
      - series: 'mq_disk_size_bytes{job="mq", instance="steady"}'
        values: 1000x120
      - series: 'mq_disk_reserve_bytes{job="mq", instance="steady"}'
        values: 50x120
      - series: 'mq_disk_available_bytes{job="mq", instance="steady"}'
        values: 350-1x15 335x3 350-1x15 335x3 350-1x15 335x3 350-1x15 335x3 350-1x15 335x3 350-1x15 335x3
      # Memory that is exhausted after 150 minutes.
      - series: 'mq_memory_limit_bytes{job="mq", instance="growing"}'
        values: 1000x110
      - series: 'process_resident_memory_anon_bytes{job="mq", instance="growing"}'
        values: 700+2x110
      # Caches fill after a start, and mapped files take the rest.
      - series: 'mq_memory_limit_bytes{job="mq", instance="cached"}'
        values: 1000x120
      - series: 'process_resident_memory_anon_bytes{job="mq", instance="cached"}'
        values: 100+70x10 800x110
      - series: 'process_resident_memory_bytes{job="mq", instance="cached"}'
        values: 990x120
      # A crash loop that is too fast for MqBrokerDown.
      - series: 'process_start_time_seconds{job="mq", instance="crashing"}'
        values: 1x5 300x5 700 760 820
      # Connections leak.
      - series: 'process_max_fds{job="mq", instance="leaking"}'
        values: 1000x40
      - series: 'process_open_fds{job="mq", instance="leaking"}'
        values: 800+5x40
      # Each exceeded limit on series is named, and exclusive queues are ignored.
      - series: 'mq_queues_omitted{job="mq", instance="crowded", reason="exclusive"}'
        values: 9x40
      - series: 'mq_queues_omitted{job="mq", instance="crowded", reason="limit"}'
        values: 0x20 5x20
      - series: 'mq_partitions_omitted{job="mq", instance="crowded", reason="limit"}'
        values: 0x20 5x20
      - series: 'mq_groups_omitted{job="mq", instance="crowded"}'
        values: 0x20 5x20
    promql_expr_test:
      - expr: &slow count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="slow"}[1d]))
        eval_time: 50m
        exp_samples: []
      - expr: *slow
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="MqDiskFillingUp"}', value: 1}
      - expr: &fast count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="fast"}[1d]))
        eval_time: 55m
        exp_samples: []
      - expr: *fast
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="MqDiskFillingUpFast"}', value: 1}
      - expr: *fast
        eval_time: 88m
        exp_samples:
          - {labels: '{alertname="MqDiskFillingUpFast"}', value: 1}
          - {labels: '{alertname="MqDiskSpaceLow"}', value: 1}
          - {labels: '{alertname="MqDiskSpaceCritical"}', value: 1}
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="reserve"}[1d]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MqDiskSpaceLow"}', value: 1}
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="new"}[1d]))
        eval_time: 90m
        exp_samples: []
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="steady"}[1d]))
        eval_time: 2h
        exp_samples: []
      - expr: &growing count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="growing"}[1d]))
        eval_time: 60m
        exp_samples: []
      - expr: *growing
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="MqMemoryFillingUp"}', value: 1}
      - expr: *growing
        eval_time: 105m
        exp_samples:
          - {labels: '{alertname="MqMemoryFillingUp"}', value: 1}
          - {labels: '{alertname="MqMemoryHigh"}', value: 1}
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="cached"}[1d]))
        eval_time: 90m
        exp_samples: []
      - expr: &crashing count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="crashing"}[1d]))
        eval_time: 10m
        exp_samples: []
      - expr: *crashing
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="MqBrokerRestartsOften"}', value: 1}
      - expr: &leaking count by (alertname) (max_over_time(ALERTS{alertstate="firing", instance="leaking"}[1d]))
        eval_time: 20m
        exp_samples: []
      - expr: *leaking
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="MqOpenFilesHigh"}', value: 1}
      - expr: &crowded count by (alertname, setting) (max_over_time(ALERTS{alertstate="firing", instance="crowded"}[1d]))
        eval_time: 20m
        exp_samples: []
      - expr: *crowded
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MqMetricsOmitted", setting="telemetry.queues_max"}', value: 1}
          - {labels: '{alertname="MqMetricsOmitted", setting="telemetry.partitions_max"}', value: 1}
          - {labels: '{alertname="MqMetricsOmitted", setting="groups.metrics_series_max"}', value: 1}

  - name: findings outlast a change of the controller, and notes and short findings are ignored
    interval: 30s
    input_series:
      - {series: 'up{job="mq", instance="a"}', values: 1x40}
      - {series: 'up{job="mq", instance="b"}', values: 1x40}
      - series: 'mq_health_findings{job="mq", instance="a", code="DISK_HUNG", severity="error"}'
        values: 1x5 stale
      - series: 'mq_health_findings{job="mq", instance="b", code="DISK_HUNG", severity="error"}'
        values: _x7 1x33
      - series: 'mq_health_findings{job="mq", instance="a", code="CLOCK_SKEW", severity="warning"}'
        values: 1x40
      - series: 'mq_health_findings{job="mq", instance="a", code="BROKER_DOWN", severity="error"}'
        values: 1x4 stale
      - series: 'mq_health_findings{job="mq", instance="a", code="MOVING", severity="info"}'
        values: 1x40
    promql_expr_test:
      - expr: &firing >-
          count by (alertname, code)
          (max_over_time(ALERTS{alertstate="firing", alertname!="MqNoController"}[1d]))
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MqHealthError", code="DISK_HUNG"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MqHealthError", code="DISK_HUNG"}', value: 1}
          - {labels: '{alertname="MqHealthWarning", code="CLOCK_SKEW"}', value: 1}

  - name: health checks stop
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="a"}', values: 1x30}
      - {series: 'up{job="mq", instance="b"}', values: 1x30}
      - series: 'mq_health_check_timestamp_seconds{job="mq", instance="a"}'
        values: 60+60x15 960x15
      - series: 'mq_health_check_timestamp_seconds{job="mq", instance="b"}'
        values: 0x30
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 27m
        exp_samples:
          - {labels: '{alertname="MqHealthUnknown"}', value: 1}

  - name: lasting faults, each just beyond its threshold
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="a"}', values: 0x32}
      - {series: 'mq_controller_led{job="mq", instance="a"}', values: 0x32}
      - {series: 'mq_partitions_leaderless{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_partitions_under_replicated{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_peer_connected{job="mq", instance="a", peer="2"}', values: 0x32}
      - {series: 'mq_peer_connected{job="mq", instance="a", peer="3"}', values: 1x32}
      - {series: 'mq_peer_dropped_messages_total{job="mq", instance="a", peer="2"}', values: 0+1x32}
      - {series: 'mq_peer_dropped_messages_total{job="mq", instance="a", peer="3"}', values: 0+1x32}
      - {series: 'mq_leader_changes_total{job="mq", instance="a"}', values: 0+1x32}
      - {series: 'mq_round_seconds_bucket{job="mq", instance="a", le="0.262144"}', values: 0+50x32}
      - {series: 'mq_round_seconds_bucket{job="mq", instance="a", le="0.524288"}', values: 0+100x32}
      - {series: 'mq_round_seconds_bucket{job="mq", instance="a", le="+Inf"}', values: 0+100x32}
      - {series: 'mq_disk_full{job="mq", instance="a", shard="0"}', values: 0x32}
      - {series: 'mq_disk_full{job="mq", instance="a", shard="1"}', values: 1x32}
      - {series: 'mq_replicas_damaged{job="mq", instance="a"}', values: 1x15 0x16}
      - {series: 'mq_replicas_lost{job="mq", instance="a"}', values: 0x15 1x16}
      - {series: 'mq_peer_clock_behind_seconds{job="mq", instance="a", peer="3"}', values: 31x15 -31x16}
      - {series: 'mq_partition_last_stable{job="mq", instance="a", partition="0", topic="t"}', values: 7x32}
      - {series: 'mq_partition_high_watermark{job="mq", instance="a", partition="0", topic="t"}', values: 8x32}
      - {series: 'mq_group_lag_seconds{job="mq", instance="a", group="g", topic="t"}', values: 901x32}
      - {series: 'mq_group_partitions_out_of_range{job="mq", instance="a", group="g", topic="t"}', values: 1x32}
      - {series: 'mq_queue_oldest_age_seconds{job="mq", instance="a", group="g", topic="t"}', values: 901x32}
      - {series: 'mq_queue_dead_records{job="mq", instance="a", group="g", topic="t"}', values: 1x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="no_route", group="g", topic="t"}', values: 0+1x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="cycle", group="g", topic="t"}', values: 0+1x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="target_refused", group="g", topic="t"}', values: 0+1x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="trimmed", group="g", topic="t"}', values: 0+1x32}
      - {series: 'mq_memory_alarm{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_backup_overdue{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_standby_lagging{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_store_failing{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_upload_waiting_bytes{job="mq", instance="a"}', values: 1e10+1e6x32}
      - {series: 'mq_archive_damaged{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_backup_incomplete{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_archive_contested{job="mq", instance="a"}', values: 1x32}
      - {series: 'mq_certificate_expiry_timestamp_seconds{job="mq", instance="a"}', values: 1209600x32}
    promql_expr_test:
      # The value is how many of the 33 evaluations were silent: the delay of the alert in minutes.
      - expr: &since 33 - sum by (alertname, cause, peer) (count_over_time(ALERTS{alertstate="firing"}[1d]))
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="MqBrokerDown"}', value: 2}
          - {labels: '{alertname="MqNoController"}', value: 1}
          - {labels: '{alertname="MqPartitionsLeaderless"}', value: 1}
          - {labels: '{alertname="MqPartitionsUnderReplicated"}', value: 5}
          - {labels: '{alertname="MqPeerUnreachable", peer="2"}', value: 5}
          - {labels: '{alertname="MqPeerQueueOverflows", peer="3"}', value: 16}
          - {labels: '{alertname="MqLeadersKeepChanging"}', value: 31}
          - {labels: '{alertname="MqSyncsSlow"}', value: 11}
          - {labels: '{alertname="MqDiskFull"}', value: 0}
          - {labels: '{alertname="MqReplicasCorrupt"}', value: 5}
          - {labels: '{alertname="MqClocksDiffer", peer="3"}', value: 5}
          - {labels: '{alertname="MqTransactionHoldsReadersBack"}', value: 5}
          - {labels: '{alertname="MqGroupLags"}', value: 10}
          - {labels: '{alertname="MqGroupOutOfRange"}', value: 2}
          - {labels: '{alertname="MqQueueWaits"}', value: 10}
          - {labels: '{alertname="MqQueueHasDeadLetters"}', value: 10}
          - {labels: '{alertname="MqQueueLosesRecords", cause="no_route"}', value: 1}
          - {labels: '{alertname="MqQueueLosesRecords", cause="cycle"}', value: 1}
          - {labels: '{alertname="MqQueueLosesRecords", cause="target_refused"}', value: 1}
          - {labels: '{alertname="MqMemoryAlarm"}', value: 1}
          - {labels: '{alertname="MqBackupOverdue"}', value: 5}
          - {labels: '{alertname="MqStandbyLagging"}', value: 5}
          - {labels: '{alertname="MqStoreFailing"}', value: 5}
          - {labels: '{alertname="MqUploadsFallBehind"}', value: 31}
          - {labels: '{alertname="MqArchiveDamaged"}', value: 0}
          - {labels: '{alertname="MqBackupIncomplete"}', value: 15}
          - {labels: '{alertname="MqArchiveContested"}', value: 5}
          - {labels: '{alertname="MqCertificateExpires"}', value: 1}

  - name: the same series are healthy, just within their thresholds, or recover in time
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="a"}', values: 0 0 1x30}
      - {series: 'mq_controller_led{job="mq", instance="a"}', values: 0 1x31}
      - {series: 'mq_partitions_leaderless{job="mq", instance="a"}', values: 0x32}
      - {series: 'mq_partitions_under_replicated{job="mq", instance="a"}', values: 1x4 0x27}
      - {series: 'mq_peer_connected{job="mq", instance="a", peer="2"}', values: 0x4 1x27}
      - {series: 'mq_peer_connected{job="mq", instance="a", peer="3"}', values: 1x32}
      - {series: 'mq_peer_dropped_messages_total{job="mq", instance="a", peer="2"}', values: 9x32}
      - {series: 'mq_peer_dropped_messages_total{job="mq", instance="a", peer="3"}', values: 0 9x31}
      - {series: 'mq_leader_changes_total{job="mq", instance="a"}', values: 0 9x31}
      - {series: 'mq_round_seconds_bucket{job="mq", instance="a", le="0.262144"}', values: 0+90x32}
      - {series: 'mq_round_seconds_bucket{job="mq", instance="a", le="0.524288"}', values: 0+100x32}
      - {series: 'mq_round_seconds_bucket{job="mq", instance="a", le="+Inf"}', values: 0+100x32}
      - {series: 'mq_disk_full{job="mq", instance="a", shard="0"}', values: 0x32}
      - {series: 'mq_disk_full{job="mq", instance="a", shard="1"}', values: 0x32}
      - {series: 'mq_replicas_damaged{job="mq", instance="a"}', values: 1x4 0x27}
      - {series: 'mq_replicas_lost{job="mq", instance="a"}', values: 0x32}
      - {series: 'mq_peer_clock_behind_seconds{job="mq", instance="a", peer="3"}', values: 30x15 -30x16}
      - {series: 'mq_partition_last_stable{job="mq", instance="a", partition="0", topic="t"}', values: 0+1x15 30x16}
      - {series: 'mq_partition_high_watermark{job="mq", instance="a", partition="0", topic="t"}', values: 10+1x15 30x14 31 32}
      - {series: 'mq_group_lag_seconds{job="mq", instance="a", group="g", topic="t"}', values: 900x32}
      - {series: 'mq_group_partitions_out_of_range{job="mq", instance="a", group="g", topic="t"}', values: 1x1 0x30}
      - {series: 'mq_queue_oldest_age_seconds{job="mq", instance="a", group="g", topic="t"}', values: 900x32}
      - {series: 'mq_queue_dead_records{job="mq", instance="a", group="g", topic="t"}', values: 1x9 0x22}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="no_route", group="g", topic="t"}', values: 3x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="cycle", group="g", topic="t"}', values: 3x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="target_refused", group="g", topic="t"}', values: 3x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="a", cause="trimmed", group="g", topic="t"}', values: 0+1x32}
      - {series: 'mq_memory_alarm{job="mq", instance="a"}', values: 1 0x31}
      - {series: 'mq_backup_overdue{job="mq", instance="a"}', values: 1x4 0x27}
      - {series: 'mq_standby_lagging{job="mq", instance="a"}', values: 1x4 0x27}
      - {series: 'mq_store_failing{job="mq", instance="a"}', values: 1x4 0x27}
      - {series: 'mq_upload_waiting_bytes{job="mq", instance="a"}', values: 9.9e9+1e6x32}
      - {series: 'mq_upload_waiting_bytes{job="mq", instance="b"}', values: 2e10-1e6x32}
      - {series: 'mq_archive_damaged{job="mq", instance="a"}', values: 0x32}
      - {series: 'mq_backup_incomplete{job="mq", instance="a"}', values: 1x14 0x17}
      - {series: 'mq_archive_contested{job="mq", instance="a"}', values: 1x4 0x27}
      - {series: 'mq_certificate_expiry_timestamp_seconds{job="mq", instance="a"}', values: 1211520x32}
    promql_expr_test:
      - expr: *since
        eval_time: 32m
        exp_samples: []

  - name: two clusters with the same names, of which only the primary has faults
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_build_info{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_cluster_info{job="mq", instance="p", cluster_id="primary"}', values: 1x32}
      - {series: 'up{job="mq", instance="s"}', values: 1x32}
      - {series: 'mq_build_info{job="mq", instance="s"}', values: 1x32}
      - {series: 'mq_cluster_info{job="mq", instance="s", cluster_id="standby"}', values: 1x32}
      - {series: 'mq_health_findings{job="mq", instance="p", code="DISK_HUNG", severity="error"}', values: 1x32}
      - {series: 'mq_health_findings{job="mq", instance="p", code="CLOCK_SKEW", severity="warning"}', values: 1x32}
      - {series: 'mq_health_check_timestamp_seconds{job="mq", instance="p"}', values: 60x32}
      - {series: 'mq_health_check_timestamp_seconds{job="mq", instance="s"}', values: 60+60x32}
      - {series: 'mq_controller_led{job="mq", instance="p"}', values: 0x32}
      - {series: 'mq_controller_led{job="mq", instance="s"}', values: 1x32}
      - {series: 'mq_partitions_under_replicated{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_partitions_under_replicated{job="mq", instance="s"}', values: 0x32}
      - {series: 'mq_leader_changes_total{job="mq", instance="p"}', values: 0+1x32}
      - {series: 'mq_leader_changes_total{job="mq", instance="s"}', values: 5x32}
      - {series: 'mq_disk_full{job="mq", instance="p", shard="0"}', values: 1x32}
      - {series: 'mq_disk_full{job="mq", instance="s", shard="0"}', values: 0x32}
      - {series: 'mq_partition_last_stable{job="mq", instance="p", partition="0", topic="t"}', values: 7x32}
      - {series: 'mq_partition_last_stable{job="mq", instance="s", partition="0", topic="t"}', values: 100+1x32}
      - {series: 'mq_partition_high_watermark{job="mq", instance="p", partition="0", topic="t"}', values: 8x32}
      - {series: 'mq_partition_high_watermark{job="mq", instance="s", partition="0", topic="t"}', values: 100+1x32}
      - {series: 'mq_group_lag_seconds{job="mq", instance="p", group="g", topic="t"}', values: 901x32}
      - {series: 'mq_group_lag_seconds{job="mq", instance="s", group="g", topic="t"}', values: 0x32}
      - {series: 'mq_group_partitions_out_of_range{job="mq", instance="p", group="g", topic="t"}', values: 1x32}
      - {series: 'mq_group_partitions_out_of_range{job="mq", instance="s", group="g", topic="t"}', values: 0x32}
      - {series: 'mq_queue_oldest_age_seconds{job="mq", instance="p", group="g", topic="t"}', values: 901x32}
      - {series: 'mq_queue_oldest_age_seconds{job="mq", instance="s", group="g", topic="t"}', values: 0x32}
      - {series: 'mq_queue_dead_records{job="mq", instance="p", group="g", topic="t"}', values: 1x32}
      - {series: 'mq_queue_dead_records{job="mq", instance="s", group="g", topic="t"}', values: 0x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="p", cause="cycle", group="g", topic="t"}', values: 0+1x32}
      - {series: 'mq_queue_discarded_records_total{job="mq", instance="s", cause="cycle", group="g", topic="t"}', values: 3x32}
      - {series: 'mq_backup_overdue{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_backup_overdue{job="mq", instance="s"}', values: 0x32}
      - {series: 'mq_standby_lagging{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_standby_lagging{job="mq", instance="s"}', values: 0x32}
      - {series: 'mq_archive_damaged{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_archive_damaged{job="mq", instance="s"}', values: 0x32}
      - {series: 'mq_backup_incomplete{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_backup_incomplete{job="mq", instance="s"}', values: 0x32}
      - {series: 'mq_archive_contested{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_archive_contested{job="mq", instance="s"}', values: 0x32}
    promql_expr_test:
      - expr: &clusters 33 - sum by (alertname, cluster_id, instance) (count_over_time(ALERTS{alertstate="firing"}[1d]))
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="MqDiskFull", instance="p"}', value: 0}
          - {labels: '{alertname="MqHealthError", cluster_id="primary"}', value: 5}
          - {labels: '{alertname="MqHealthWarning", cluster_id="primary"}', value: 15}
          - {labels: '{alertname="MqHealthUnknown", cluster_id="primary"}', value: 5}
          - {labels: '{alertname="MqNoController", cluster_id="primary"}', value: 1}
          - {labels: '{alertname="MqPartitionsUnderReplicated", cluster_id="primary"}', value: 5}
          - {labels: '{alertname="MqLeadersKeepChanging", cluster_id="primary"}', value: 31}
          - {labels: '{alertname="MqTransactionHoldsReadersBack", cluster_id="primary"}', value: 5}
          - {labels: '{alertname="MqGroupLags", cluster_id="primary"}', value: 10}
          - {labels: '{alertname="MqGroupOutOfRange", cluster_id="primary"}', value: 2}
          - {labels: '{alertname="MqQueueWaits", cluster_id="primary"}', value: 10}
          - {labels: '{alertname="MqQueueHasDeadLetters", cluster_id="primary"}', value: 10}
          - {labels: '{alertname="MqQueueLosesRecords", cluster_id="primary"}', value: 1}
          - {labels: '{alertname="MqBackupOverdue", cluster_id="primary"}', value: 5}
          - {labels: '{alertname="MqStandbyLagging", cluster_id="primary"}', value: 5}
          - {labels: '{alertname="MqArchiveDamaged", cluster_id="primary"}', value: 0}
          - {labels: '{alertname="MqBackupIncomplete", cluster_id="primary"}', value: 15}
          - {labels: '{alertname="MqArchiveContested", cluster_id="primary"}', value: 5}

  - name: brief faults of two clusters do not add up to a lasting one
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_build_info{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_cluster_info{job="mq", instance="p", cluster_id="primary"}', values: 1x32}
      - {series: 'up{job="mq", instance="s"}', values: 1x32}
      - {series: 'mq_build_info{job="mq", instance="s"}', values: 1x32}
      - {series: 'mq_cluster_info{job="mq", instance="s", cluster_id="standby"}', values: 1x32}
      - {series: 'mq_controller_led{job="mq", instance="p"}', values: 1x32}
      - {series: 'mq_controller_led{job="mq", instance="s"}', values: 1x32}
      - {series: 'mq_partitions_under_replicated{job="mq", instance="p"}', values: 1x3 0x28}
      - {series: 'mq_partitions_under_replicated{job="mq", instance="s"}', values: 0x3 1x3 0x24}
      - {series: 'mq_leader_changes_total{job="mq", instance="p"}', values: 0+1x16 16x15}
      - {series: 'mq_leader_changes_total{job="mq", instance="s"}', values: 0x16 1+1x15}
    promql_expr_test:
      - expr: *clusters
        eval_time: 32m
        exp_samples: []

  - name: whole clusters go down, disappear from service discovery, or get a new id, beside a healthy one
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="s"}', values: 1x70}
      - {series: 'mq_build_info{job="mq", instance="s"}', values: 1x70}
      - {series: 'mq_cluster_info{job="mq", instance="s", cluster_id="standby"}', values: 1x70}
      - {series: 'mq_controller_led{job="mq", instance="s"}', values: 1x70}
      - {series: 'up{job="mq", instance="d"}', values: 1x2 0x67}
      - {series: 'mq_build_info{job="mq", instance="d"}', values: 1x2 stale}
      - {series: 'mq_cluster_info{job="mq", instance="d", cluster_id="down"}', values: 1x2 stale}
      - {series: 'mq_controller_led{job="mq", instance="d"}', values: 1x2 stale}
      - {series: 'up{job="mq", instance="g"}', values: 1x2 stale}
      - {series: 'mq_build_info{job="mq", instance="g"}', values: 1x2 stale}
      - {series: 'mq_cluster_info{job="mq", instance="g", cluster_id="gone"}', values: 1x2 stale}
      - {series: 'mq_controller_led{job="mq", instance="g"}', values: 1x2 stale}
      - {series: 'up{job="mq", instance="r"}', values: 1x70}
      - {series: 'mq_build_info{job="mq", instance="r"}', values: 1x70}
      - {series: 'mq_cluster_info{job="mq", instance="r", cluster_id="lost"}', values: 1x2 stale}
      - {series: 'mq_cluster_info{job="mq", instance="r", cluster_id="recovered"}', values: _x3 1x67}
      - {series: 'mq_controller_led{job="mq", instance="r"}', values: 1x70}
    promql_expr_test:
      - expr: &leaderless count by (cluster_id) (ALERTS{alertstate="firing", alertname="MqNoController"})
        eval_time: 5m
        exp_samples:
          - {labels: '{cluster_id="down"}', value: 1}
          - {labels: '{cluster_id="gone"}', value: 1}
      - expr: *leaderless
        eval_time: 70m
        exp_samples:
          - {labels: '{cluster_id="down"}', value: 1}

  - name: during a rolling upgrade, the brokers that export no cluster id still count
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="new"}', values: 1x12}
      - {series: 'mq_build_info{job="mq", instance="new"}', values: 1x12}
      - {series: 'mq_cluster_info{job="mq", instance="new", cluster_id="primary"}', values: 1x12}
      - {series: 'up{job="mq", instance="old"}', values: 1x12}
      - {series: 'mq_build_info{job="mq", instance="old"}', values: 1x12}
      - {series: 'mq_controller_led{job="mq", instance="new"}', values: 0x12}
      - {series: 'mq_controller_led{job="mq", instance="old"}', values: 1x10 0 0}
      - {series: 'mq_health_check_timestamp_seconds{job="mq", instance="new"}', values: 0x12}
      - {series: 'mq_health_check_timestamp_seconds{job="mq", instance="old"}', values: 60+60x12}
    promql_expr_test:
      - expr: &any count by (alertname, cluster_id) (max_over_time(ALERTS{alertstate="firing"}[1d]))
        eval_time: 10m
        exp_samples: []
      - expr: *any
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="MqNoController"}', value: 1}

  - name: a single cluster without a controller causes one alert
    interval: 1m
    input_series:
      - {series: 'up{job="mq", instance="a"}', values: 1x3}
      - {series: 'mq_build_info{job="mq", instance="a"}', values: 1x3}
      - {series: 'mq_cluster_info{job="mq", instance="a", cluster_id="primary"}', values: 1x3}
      - {series: 'mq_controller_led{job="mq", instance="a"}', values: 0x3}
    promql_expr_test:
      - expr: *any
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MqNoController", cluster_id="primary"}', value: 1}
