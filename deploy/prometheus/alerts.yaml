# Alert rules for Prometheus: `rule_files: [alerts.yaml]`. docs/operations.md says what to do for each.
# Scrape the port of --metrics-port on every node.
groups:
  - name: tidelog
    rules:
      - alert: TidelogNodeDown
        expr: up{job="tidelog"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
      - alert: TidelogDiskFull
        expr: tidelog_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: producers wait or get errors"
      - alert: TidelogDiskHung
        expr: tidelog_disk_hung == 1
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.disk }} disk of {{ $labels.instance }} does not respond"
      - alert: TidelogDiskFillsUp
        expr: tidelog_disk_free_bytes / tidelog_disk_total_bytes < 0.15 and predict_linear(tidelog_disk_free_bytes[6h], 86400) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
      - alert: TidelogCopiesMissing
        expr: max(tidelog_cluster_under_replicated_partitions) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated: another failure may lose records"
      - alert: TidelogRecordsLost
        expr: max(tidelog_cluster_partitions_with_lost_records) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have records with no replica left: consumers get errors at those offsets"
      - alert: TidelogConsumersBehind
        expr: max by (consumergroup, topic) (tidelog_group_lag_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
      - alert: TidelogQueueBehind
        expr: max by (group, topic) (tidelog_queue_oldest_age_seconds and tidelog_queue_ready_records > 0) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The oldest job of {{ $labels.group }} in {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
      - alert: TidelogQueueJobsExpire
        expr: sum by (group, topic) (delta(tidelog_queue_expired_records[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Retention deletes jobs from {{ $labels.topic }} before {{ $labels.group }} has finished them"
      - alert: TidelogQueueCountsMissing
        expr: max by (group) (tidelog_queue_unknown_partitions) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of the queue {{ $labels.group }} have no counts: alerts do not cover them"
      - alert: TidelogDeadLettersStuck
        expr: sum by (group, topic) (tidelog_queue_stuck_dead_letters) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} dead letters of {{ $labels.group }} cannot be written"
      - alert: TidelogQueueMemoryFull
        expr: tidelog_queue_memory_bytes > tidelog_queue_memory_bytes_max
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The memory for queues is full on {{ $labels.instance }}: its queues deliver no new records"
      - alert: TidelogSyncsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(tidelog_journal_sync_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync"
      - alert: TidelogOverloaded
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(tidelog_event_loop_delay_seconds_bucket[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is overloaded: its event loop delay is {{ $value | humanizeDuration }}"
      - alert: TidelogReplicaCorrupt
        expr: tidelog_corrupt_replicas > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} corrupt replicas that it cannot repair"
      - alert: TidelogClockSkew
        expr: abs(tidelog_clock_skew_seconds) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off the cluster's time"
      - alert: TidelogRetentionPaused
        expr: tidelog_clock_trusted == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has paused time-based retention, because no majority confirms its clock: its disk may fill up"
      - alert: TidelogStoreAway
        expr: tidelog_store_up == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach the object store: local disks may fill up"
      - alert: TidelogStoreCredentialsExpiring
        expr: tidelog_store_credentials_expiring > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The credentials of {{ $labels.instance }} for the object store are about to end: tidelog cluster health says when and why"
      - alert: TidelogStoreDeletesFail
        expr: increase(tidelog_store_failed_deletes_total[15m]) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The object store refuses deletes from {{ $labels.instance }}: it grows without bound"
      - alert: TidelogCertificateExpiring
        expr: tidelog_certificates_expiring > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} certificates of {{ $labels.instance }} expire soon or have expired: tidelog cluster health names them"
      - alert: TidelogCoordinatorFilling
        expr: tidelog_coordinator_bytes / tidelog_coordinator_limit_bytes > 0.6
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.coordinator }} of {{ $labels.instance }} take {{ $value | humanizePercentage }} of their memory: new ones are refused at 100 %"
      - alert: TidelogSeriesLeftOut
        expr: sum by (instance, what) (tidelog_metrics_left_out) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} {{ $labels.what }} are missing from the metrics: alerts do not cover them"
      - alert: TidelogTableFailing
        expr: max by (topic) (tidelog_table_failing) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The writer of the table {{ $labels.topic }} fails: tidelog table info shows the reason"
      - alert: TidelogTableBehind
        expr: max by (topic) (tidelog_table_lag_seconds) > 7200
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The table {{ $labels.topic }} is {{ $value | humanizeDuration }} behind its topic"
      - alert: TidelogLinkSilent
        expr: max by (topic) (tidelog_link_last_copy_age_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Nothing was copied to the linked topic {{ $labels.topic }} for {{ $value | humanizeDuration }}"
      - alert: TidelogLinkStopped
        expr: sum by (topic) (tidelog_link_stopped_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The link has stopped {{ $value }} partitions of {{ $labels.topic }}: tidelog link ls shows the reason"
