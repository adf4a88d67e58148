# Alerts for a Kvorum cluster. Prometheus: rule_files: [alerts.yml]. See docs/monitoring.md.
# The Helm chart has a copy, packaging/helm/kvorum/files/alerts.yml.
groups:
  - name: kvorum
    rules:
      - alert: KvorumNodeDown
        expr: min without (instance) (kvorum_member_up) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.member }} is unreachable from another node'
          what_to_do: 'Run kvorum status to see whether it is only busy. If not, restart it. If its disk is lost, start a new node and run kvorum cluster replace.'
      - alert: KvorumSlotsNotServed
        expr: redis_cluster_slots_fail > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} slots cannot be written, as seen from {{ $labels.instance }}'
          what_to_do: 'A majority of their replicas is unreachable: start the missing nodes.'
      - alert: KvorumWritesRefused
        expr: kvorum_writes_refused == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses writes'
          what_to_do: 'Usually the disk is full: free space or add nodes. writes_refused in INFO has the reason.'
      - alert: KvorumSourceLinkDown
        expr: redis_master_link_up == 0 and on (instance) (kvorum_follow_error or kvorum_follow_stopped == 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} no longer follows {{ $labels.master_host }}:{{ $labels.master_port }}'
          what_to_do: 'kvorum status names the error. Do not cut over until the link is up again.'
      - alert: KvorumDiskLow
        # As in kvorum status: the next compaction may use up less than 1 GiB, or less than a quarter of the data.
        expr: >
          kvorum_disk_free_bytes
          < clamp_min((kvorum_tables_bytes + kvorum_wal_bytes) / 4, 1024 * 1024 * 1024)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'the disk of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B are free'
          what_to_do: 'Free space, or add nodes.'
      - alert: KvorumDiskFullSoon
        # Free space must still be falling, since the trend of the last hour points down long after a disk was full.
        # It must also be low (half of the data, or 8 GiB), since a bulk load shows the same trend and then ends.
        expr: >
          predict_linear(kvorum_disk_free_bytes[1h], 4 * 3600) < 0
          and deriv(kvorum_disk_free_bytes[15m]) < 0
          and kvorum_disk_free_bytes
          < clamp_min((kvorum_tables_bytes + kvorum_wal_bytes) / 2, 8 * 1024 * 1024 * 1024)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'the disk of {{ $labels.instance }} will be full within four hours'
          what_to_do: 'Free space, or add nodes.'
      - alert: KvorumDamagedTable
        expr: kvorum_tables_damaged > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has {{ $value }} damaged SSTables'
          what_to_do: 'Check the disk. In a cluster the SSTable is restored once all replicas of its keys are reachable; otherwise stop the node and run kvorum repair.'
      - alert: KvorumRowsMissing
        expr: kvorum_rows_to_copy > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has lacked keys that other replicas have for half an hour'
          what_to_do: 'Do not stop another node. Look for a member that is unreachable, or a slow disk.'
      - alert: KvorumUncertainWrites
        expr: rate(kvorum_uncertain_total[5m]) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not know the outcome of {{ $value }} writes per second'
          what_to_do: 'The network between the nodes loses messages, or nodes are overloaded.'
      - alert: KvorumSlowDisk
        expr: rate(kvorum_write_stall_seconds_total[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is throttling writes, since compaction cannot keep up'
          what_to_do: 'Use a faster disk, or add nodes.'
      - alert: KvorumBackupOld
        expr: >
          time() - max by (job) (kvorum_last_backup_timestamp_seconds) > 2 * 86400
          and max by (job) (kvorum_last_backup_timestamp_seconds) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'the last good backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old'
          what_to_do: 'Check why kvorum backup --server fails, or no longer runs.'
      - alert: KvorumNeverBackedUp
        # This does not fire while the cluster has no keys.
        expr: >
          max by (job) (kvorum_last_backup_timestamp_seconds) == 0
          and max by (job) (redis_db_keys) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: 'there is no backup of {{ $labels.job }}'
          what_to_do: 'Run kvorum backup --server once a day.'
      - alert: KvorumArchiveBehind
        expr: min by (job) (kvorum_archive_lag_seconds > 0) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the archive of {{ $labels.job }} is {{ $value | humanizeDuration }} behind'
          what_to_do: 'Check that kvorum backup --continuous runs, and read its output.'
      - alert: KvorumArchiveGap
        expr: max by (job) (kvorum_archive_gaps) > min_over_time(max by (job) (kvorum_archive_gaps)[1h:1m])
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'the archive of {{ $labels.job }} has a new gap'
          what_to_do: 'Run kvorum backup list to see which moments cannot be restored.'
      - alert: KvorumArchiveLostFiles
        expr: max by (job) (kvorum_archive_lost_files) > min_over_time(max by (job) (kvorum_archive_lost_files)[1h:1m])
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'the target of the archive of {{ $labels.job }} has lost files'
          what_to_do: 'Find out what removes them. kvorum backup list shows what can still be restored.'
      - alert: KvorumLinkBehind
        expr: kvorum_link_up == 0 or kvorum_link_lag_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the link from {{ $labels.instance }} to the centre {{ $labels.centre }} is down or behind'
          what_to_do: 'kvorum status gives the reason. If the centre is lost for good, run KV.LINK FORGET.'
      - alert: KvorumFollowerGone
        expr: max by (job) (kvorum_followers_gone) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'a follower of {{ $labels.job }} has gone, or its link is down'
          what_to_do: 'kvorum status names it. Check that it runs, and its masterauth and its log.'
      - alert: KvorumClockWrong
        expr: abs(kvorum_clock_offset_seconds) > 0.5 or kvorum_clock_disputed == 1 or kvorum_stamp_ahead_seconds > 7
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'the clock of {{ $labels.instance }} is wrong, or has been'
          what_to_do: 'Synchronise it with NTP. kvorum status says whether the node still stores writes.'
      - alert: KvorumSlowCommands
        expr: sum by (instance, cmd) (rate(kvorum_slow_commands_seconds_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is blocked {{ $value | humanizePercentage }} of the time by slow commands {{ $labels.cmd }}'
          what_to_do: 'kvorum status names them and the client that sends them; SLOWLOG GET has more.'
      - alert: KvorumRepliesNotRead
        expr: redis_client_recent_max_output_buffer_bytes > 4 * 1024 * 1024 and on (instance) kvorum_info
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'a client of {{ $labels.instance }} does not read its replies: {{ $value | humanize1024 }}B are pending'
          what_to_do: 'kvorum status names it, and the command that disconnects it.'
      - alert: KvorumBusyLoop
        expr: kvorum_event_loop_delay_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'commands wait {{ $value }} s at {{ $labels.instance }}'
          what_to_do: 'kvorum status names slow commands and hot keys; SLOWLOG GET has more.'
