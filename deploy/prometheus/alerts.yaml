# Alert rules for Prometheus: `rule_files: [alerts.yaml]`. Each names the page of the manual that says what to do.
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
          runbook: docs/troubleshooting.md#a-node-is-down
      - alert: TidelogNoMetrics
        expr: absent(tidelog_build_info)
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus gets metrics from no node: all are down, or none is scraped"
          runbook: docs/troubleshooting.md#a-node-is-down
      - alert: TidelogNoController
        expr: tidelog_cluster_problems{code="NO_QUORUM"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no controller: it is cut off, or most nodes are down"
          runbook: docs/troubleshooting.md#there-is-no-controller
      - alert: TidelogPartitionsOffline
        expr: max(tidelog_cluster_problems{code=~"NO_LEADER|ROLE_MISSING|RECORDS_OFFLINE"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Partitions have no leader, or some of their records are on no running node: clients wait there"
          runbook: docs/troubleshooting.md#a-partition-is-offline
      - alert: TidelogTooFewInSync
        expr: max(tidelog_cluster_problems{code="TOO_FEW_IN_SYNC"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Partitions have fewer in-sync replicas than min.insync.replicas: acks=all fails there"
          runbook: docs/troubleshooting.md#too-few-replicas-are-in-sync
      - alert: TidelogStoreUnavailable
        expr: max(tidelog_cluster_problems{code="STORE_UNAVAILABLE"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Producers of diskless topics wait for the object store"
          runbook: docs/troubleshooting.md#the-object-store-fails
      - alert: TidelogVolumeNeeded
        expr: max(tidelog_cluster_problems{code="VOLUME_NEEDED"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Partitions wait for a journal volume that no node has"
          runbook: docs/troubleshooting.md#a-journal-volume-is-missing
      - alert: TidelogRestoreWaiting
        expr: max(tidelog_cluster_problems{code="RESTORE_WAITING"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A restore waits for a node: clients wait at the partitions of which it may have records"
          runbook: docs/backup.md#if-the-restore-waits-or-reports-a-loss
      - alert: TidelogTransactionStuck
        expr: max(tidelog_cluster_problems{code="TRANSACTION_STUCK"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A transaction is open long after its timeout: read_committed consumers wait"
          runbook: docs/troubleshooting.md#a-transaction-stays-open
      - alert: TidelogRecordsCorrupt
        expr: max(tidelog_cluster_problems{code="RECORDS_CORRUPT"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Records are corrupt in every replica: consumers stop there"
          runbook: docs/troubleshooting.md#records-are-corrupt-in-every-replica
      - alert: TidelogObjectsMissing
        expr: max(tidelog_cluster_problems{code="OBJECTS_MISSING"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The object store lacks objects with records: consumers stop there"
          runbook: docs/troubleshooting.md#a-stateless-cluster-does-not-restart
      - alert: TidelogClusterDegraded
        expr: max by (code) (tidelog_cluster_problems{code=~"NODE_DOWN|NODE_UNREACHABLE|NOT_VOTING|SERVICE_FAILING|ADDRESS_CONFLICT|STORE_STOPPED|STORE_UNREACHABLE"}) > 0
        for: 4m
        labels: { severity: warning }
        annotations:
          summary: "Health reports {{ $labels.code }}: tidelog cluster health has the details"
          runbook: docs/http.md#problems-and-notes
      - alert: TidelogClusterSlow
        expr: max(tidelog_cluster_slow) > 0
        for: 4m
        labels: { severity: warning }
        annotations:
          summary: "A machine, disk or link is slow: tidelog cluster health names it"
          runbook: docs/cluster.md#slow-machines
      - alert: TidelogDiskFull
        expr: tidelog_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: producers wait or get errors"
          runbook: docs/troubleshooting.md#the-disk-is-full
      - alert: TidelogDiskHung
        expr: tidelog_disk_hung == 1
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.disk }} disk of {{ $labels.instance }} does not respond"
          runbook: docs/troubleshooting.md#the-disk-hangs
      - alert: TidelogDiskFillsUp
        expr: tidelog_disk_free_bytes / tidelog_disk_total_bytes < 0.15 and predict_linear(tidelog_disk_free_bytes[6h], 86400) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          runbook: docs/troubleshooting.md#the-disk-is-full
      - alert: TidelogCopiesMissing
        expr: max(tidelog_cluster_under_replicated_partitions) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated: another failure may lose records"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogRecordsLost
        expr: max(tidelog_cluster_partitions_with_lost_records) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have records with no replica left: consumers get errors at those offsets"
          runbook: docs/troubleshooting.md#records-are-lost
      - alert: TidelogConsumersBehind
        expr: max by (consumergroup, topic) (tidelog_group_lag_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogConsumerLagUnknown
        expr: max by (consumergroup, topic) (tidelog_group_unknown_partitions) > 0
        for: 4m
        labels: { severity: warning }
        annotations:
          summary: "The lag of {{ $labels.consumergroup }} is unknown in {{ $value }} partitions of {{ $labels.topic }}: alerts on lag do not cover them"
          runbook: docs/troubleshooting.md#a-partition-is-offline
      # The window bridges the restarts of a consumer that keeps failing.
      - alert: TidelogConsumerNeverCommitted
        expr: max by (consumergroup, topic) (max_over_time(tidelog_group_records_without_commit[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} has never committed in partitions of {{ $labels.topic }} that have {{ $value }} records: alerts on lag do not cover them"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogQueueBehind
        expr: max by (group, topic) (tidelog_queue_oldest_age_seconds and tidelog_queue_ready_records > 0) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The oldest job of {{ $labels.group }} in {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
          runbook: docs/troubleshooting.md#a-queue-is-behind
      - alert: TidelogQueueJobsExpire
        expr: sum by (group, topic) (delta(tidelog_queue_expired_records[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Retention deletes jobs from {{ $labels.topic }} before {{ $labels.group }} has finished them"
          runbook: docs/troubleshooting.md#a-queue-is-behind
      - alert: TidelogQueueCountsMissing
        expr: max by (group) (tidelog_queue_unknown_partitions) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of the queue {{ $labels.group }} have no counts: alerts do not cover them"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogDeadLettersStuck
        expr: sum by (group, topic) (tidelog_queue_stuck_dead_letters) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} dead letters of {{ $labels.group }} cannot be written"
          runbook: docs/troubleshooting.md#dead-letters-cannot-be-written
      - alert: TidelogQueueMemoryFull
        expr: tidelog_queue_memory_bytes > tidelog_queue_memory_bytes_max
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The memory for queues is full on {{ $labels.instance }}: its queues deliver no new records"
          runbook: docs/troubleshooting.md#the-memory-for-queues-is-full
      - alert: TidelogSyncsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(tidelog_journal_sync_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogOverloaded
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(tidelog_event_loop_delay_seconds_bucket[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is overloaded: its event loop delay is {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogReplicaCorrupt
        expr: tidelog_corrupt_replicas > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} corrupt replicas that it cannot repair"
          runbook: docs/troubleshooting.md#a-replica-is-corrupt
      - alert: TidelogClockSkew
        expr: abs(tidelog_clock_skew_seconds) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off the cluster's time"
          runbook: docs/troubleshooting.md#the-clock-is-wrong
      - alert: TidelogRetentionPaused
        expr: tidelog_clock_trusted == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has paused time-based retention, because no majority confirms its clock: its disk may fill up"
          runbook: docs/troubleshooting.md#the-clock-is-wrong
      - alert: TidelogStoreAway
        expr: tidelog_store_up == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach the object store: local disks may fill up"
          runbook: docs/troubleshooting.md#the-object-store-fails
      - alert: TidelogStoreCredentialsExpiring
        expr: tidelog_store_credentials_expiring > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The credentials of {{ $labels.instance }} for the object store are about to end: tidelog cluster health says when and why"
          runbook: docs/troubleshooting.md#the-stores-credentials-expire
      - alert: TidelogStoreDeletesFail
        expr: increase(tidelog_store_failed_deletes_total[15m]) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The object store refuses deletes from {{ $labels.instance }}: it grows without bound"
          runbook: docs/troubleshooting.md#the-object-store-fails
      - alert: TidelogCertificateExpiring
        expr: tidelog_certificates_expiring > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} certificates of {{ $labels.instance }} expire soon or have expired: tidelog cluster health names them"
          runbook: docs/troubleshooting.md#a-certificate-expires
      - alert: TidelogCoordinatorFilling
        expr: tidelog_coordinator_bytes / tidelog_coordinator_limit_bytes > 0.6
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.coordinator }} of {{ $labels.instance }} take {{ $value | humanizePercentage }} of their memory: new ones are refused at 100 %"
          runbook: docs/troubleshooting.md#new-groups-or-transactional-ids-are-refused
      - alert: TidelogSeriesLeftOut
        expr: sum by (instance, what) (tidelog_metrics_left_out) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} {{ $labels.what }} are missing from the metrics: alerts do not cover them"
          runbook: docs/operations.md#monitoring-and-alerts
      - alert: TidelogTableFailing
        expr: max by (topic) (tidelog_table_failing) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The writer of the table {{ $labels.topic }} fails: tidelog table info shows the reason"
          runbook: docs/tables.md#monitor-tables
      - alert: TidelogTableBehind
        expr: max by (topic) (tidelog_table_lag_seconds) > 7200
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The table {{ $labels.topic }} is {{ $value | humanizeDuration }} behind its topic"
          runbook: docs/tables.md#monitor-tables
      - alert: TidelogLinkSilent
        expr: max by (topic) (tidelog_link_last_copy_age_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Nothing was copied to the linked topic {{ $labels.topic }} for {{ $value | humanizeDuration }}"
          runbook: docs/links.md#monitor-a-link
      - alert: TidelogLinkStopped
        expr: sum by (topic) (tidelog_link_stopped_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The link has stopped {{ $value }} partitions of {{ $labels.topic }}: tidelog link ls shows the reason"
          runbook: docs/links.md#monitor-a-link
