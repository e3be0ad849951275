# Prometheus alert rules for Ostraka. OstrakaDown expects a scrape job with the name "ostraka".
groups:
  - name: ostraka
    rules:
      - alert: OstrakaDown
        expr: up{job="ostraka"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The Ostraka daemon at {{ $labels.instance }} does not answer.'
          description: 'Run "ostraka status" on that machine.'
      - alert: OstrakaPoolFailing
        expr: ostraka_health{health="failing"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Pool {{ $labels.pool }} cannot write, or cannot read some of its data.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause and the remedy.'
      - alert: OstrakaPoolDegraded
        expr: sum without (health) (ostraka_health{health=~"degraded|endangered"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} needs attention.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause and the remedy.'
      - alert: OstrakaHealthUnknown
        expr: ostraka_health{health="unknown"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The daemon of pool {{ $labels.pool }} cannot check its health in time.'
          description: 'A disk may hang. See the kernel log (dmesg).'
      - alert: OstrakaNoRedundancyLeft
        expr: ostraka_disks_may_fail == 0 and ignoring (health) ostraka_health{health="good"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Pool {{ $labels.pool }} loses data if one more disk fails.'
          description: 'Reconnect or replace the missing disks now.'
      - alert: OstrakaDiskOffline
        expr: >-
          (ostraka_disk_state{state="offline"} == 1 unless ignoring (state) ostraka_disk_taken_offline == 1)
          * on (instance, pool, disk) group_left (path, serial) ostraka_disk_info
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Disk {{ $labels.disk }} of pool {{ $labels.pool }} is offline.'
          description: 'Reconnect or replace {{ $labels.path }}{{ with $labels.serial }} (serial number {{ . }}){{ end }}.'
      - alert: OstrakaDiskSmartFailing
        expr: (ostraka_disk_smart_failing == 1) * on (instance, pool, disk) group_left (path, serial) ostraka_disk_info
        labels:
          severity: warning
        annotations:
          summary: 'Disk {{ $labels.disk }} of pool {{ $labels.pool }} predicts its own failure.'
          description: 'Replace {{ $labels.path }}{{ with $labels.serial }} (serial number {{ . }}){{ end }}.'
      - alert: OstrakaDiskSmartWarning
        expr: ostraka_disk_smart_warning == 1
        labels:
          severity: warning
        annotations:
          summary: 'Disk {{ $labels.disk }} of pool {{ $labels.pool }} has bad sectors, is worn or is too hot.'
          description: 'Run "ostraka disk list {{ $labels.pool }}" to see its readings.'
      - alert: OstrakaDiskErrors
        expr: increase(ostraka_disk_errors_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Disk {{ $labels.disk }} of pool {{ $labels.pool }} had I/O errors in the last hour.'
          description: 'See the kernel log (dmesg).'
      - alert: OstrakaSpaceLow
        expr: ostraka_free_bytes / ostraka_usable_bytes < 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} has {{ $value | humanizePercentage }} of its space left.'
          description: 'Delete files or snapshots, or run "ostraka disk add".'
      - alert: OstrakaQuotaNearlyFull
        expr: ostraka_quotas_nearly_full > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} has {{ $value }} quotas that are full or nearly full.'
          description: 'See "ostraka quota list".'
      - alert: OstrakaFillingUp
        expr: predict_linear(ostraka_free_bytes[6h], 24 * 3600) < 0 and ostraka_free_bytes / ostraka_usable_bytes < 0.3
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} will be full within a day at the present rate.'
          description: 'Delete files or snapshots, or run "ostraka disk add".'
      - alert: OstrakaFullSoon
        expr: ostraka_full_in_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} will be full in {{ $value | humanizeDuration }} if it keeps growing.'
          description: 'Run "ostraka du {{ $labels.pool }}" to see what takes the space.'
      - alert: OstrakaBackupFullSoon
        expr: ostraka_backup_full_in_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The destination of backup {{ $labels.backup }} will be full in {{ $value | humanizeDuration }}.'
          description: 'Make room there, or lower --keep with "ostraka backup set {{ $labels.pool }}".'
      - alert: OstrakaJobFailed
        expr: ostraka_job_state{state="failed"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The last {{ $labels.kind }} job of pool {{ $labels.pool }} failed.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause.'
      - alert: OstrakaScrubOverdue
        expr: time() - (ostraka_job_last_success_timestamp_seconds{kind="scrub"} > 0) > 40 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} has had no successful scrub for {{ $value | humanizeDuration }}.'
          description: 'Run "ostraka scrub {{ $labels.pool }}".'
      - alert: OstrakaNeverScrubbed
        expr: ostraka_job_last_success_timestamp_seconds{kind="scrub"} == 0 and ignoring (kind) ostraka_open_seconds > 40 * 86400
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} has no successful scrub on record.'
          description: 'Run "ostraka scrub {{ $labels.pool }}".'
      - alert: OstrakaBackupOverdue
        expr: ostraka_backup_overdue == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Backup {{ $labels.backup }} of pool {{ $labels.pool }} has no recent good copy.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause.'
      - alert: OstrakaBackupDamaged
        expr: ostraka_backup_damaged == 1 or ostraka_backup_at_risk == 1
        labels:
          severity: warning
        annotations:
          summary: 'Backup {{ $labels.backup }} of pool {{ $labels.pool }} is damaged or at risk.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause.'
      - alert: OstrakaBackupMassChange
        expr: ostraka_backup_mass_change == 1
        labels:
          severity: warning
        annotations:
          summary: 'Most files of backup {{ $labels.backup }} of pool {{ $labels.pool }} have vanished or changed.'
          description: 'Restore what you miss, run the backup, and then run "ostraka backup confirm".'
      - alert: OstrakaBackupPointsVanished
        expr: ostraka_backup_vanished_points > 0
        labels:
          severity: warning
        annotations:
          summary: 'Something else has removed points of backup {{ $labels.backup }} of pool {{ $labels.pool }}.'
          description: 'Find out what deletes at its destination, and then run "ostraka backup confirm".'
      - alert: OstrakaBackupFailed
        expr: ostraka_backup_failed == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The last run of backup {{ $labels.backup }} of pool {{ $labels.pool }} failed.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause.'
      - alert: OstrakaReplicaFailed
        expr: ostraka_replicas_failed > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Pool {{ $labels.pool }} cannot apply the changes that a mirror has received.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause.'
      - alert: OstrakaMountErrors
        expr: increase(ostraka_mount_errors_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Programs get I/O errors from the mount of pool {{ $labels.pool }}.'
          description: "The daemon's log has the cause."
      - alert: OstrakaS3Errors
        expr: >-
          sum without (status) (rate(ostraka_s3_responses_total{status="5xx"}[5m]))
          / sum without (status) (rate(ostraka_s3_responses_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the S3 requests to pool {{ $labels.pool }} fail.'
          description: "The daemon's log has the cause. A status of 503 means that a limit on load was reached."
      - alert: OstrakaClusterFailing
        expr: max without (instance) (ostraka_cluster_health{health="failing"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.pool }} fails some requests.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause and the remedy.'
      - alert: OstrakaClusterDegraded
        expr: min without (instance, health) (ostraka_cluster_health{health="good"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.pool }} needs attention.'
          description: 'Run "ostraka status {{ $labels.pool }}" for the cause and the remedy.'
      - alert: OstrakaClusterSpaceLow
        expr: min without (instance) (ostraka_cluster_free_bytes / ostraka_cluster_usable_bytes) < 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.pool }} has {{ $value | humanizePercentage }} of its space left.'
          description: 'Delete objects or snapshots, or add disks or a host.'
      - alert: OstrakaHostDiskOffline
        expr: min without (instance) (ostraka_cluster_host_disk_online) == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Disk {{ $labels.path }} of host {{ $labels.host }} is offline.'
          description: 'Run "ostraka disk list {{ $labels.pool }}@{{ $labels.host }}".'
