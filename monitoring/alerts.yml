# Alerts for a Kvorum cluster. Prometheus: rule_files: [alerts.yml]. See docs/monitoring.md.
groups:
  - name: kvorum
    rules:
      - alert: KvorumNodeDown
        expr: min without (instance) (kvorum_member_up) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.member }} is out of reach for another node'
          what_to_do: 'Ask kvorum status whether it is only busy. If not, start it again. If its disk is lost: CLUSTER FORGET, then let a new node join.'
      - alert: KvorumSlotsNotServed
        expr: redis_cluster_slots_fail > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} slots cannot be written, as {{ $labels.instance }} sees it'
          what_to_do: 'A majority of their owners is out of reach: start the missing nodes.'
      - alert: KvorumWritesRefused
        expr: kvorum_writes_refused == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} takes no writes'
          what_to_do: 'Mostly a full disk: free space or add nodes. INFO, writes_refused has the reason.'
      - alert: KvorumSourceLinkDown
        expr: redis_master_link_up == 0 and on (instance) (kvorum_follow_error or kvorum_follow_stopped == 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} no longer follows {{ $labels.master_host }}:{{ $labels.master_port }}'
          what_to_do: 'kvorum status names the error. Do not cut over until the link is up again.'
      - alert: KvorumDiskLow
        # As kvorum status: less than 1 GiB, or than a quarter of the data, may be gone after the next compaction.
        expr: >
          kvorum_disk_free_bytes
          < clamp_min((kvorum_tables_bytes + kvorum_wal_bytes) / 4, 1024 * 1024 * 1024)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'the disk of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B are free'
          what_to_do: 'Free space, or add nodes.'
      - alert: KvorumDiskFullSoon
        # Still falling: after a disk was full for a while, the line through the last hour points down for long.
        # And low already, to half of the data or 8 GiB: a load of data looks the same for an hour, and ends.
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
          summary: '{{ $labels.instance }} has {{ $value }} damaged tables'
          what_to_do: 'Check the disk. In a cluster the table heals once all owners of its rows are in reach; else stop the node and run kvorum repair.'
      - alert: KvorumRowsMissing
        expr: kvorum_rows_to_copy > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has lacked rows for half an hour'
          what_to_do: 'Do not stop another node. Look for a member that is out of reach, or a slow disk.'
      - alert: KvorumUncertainWrites
        expr: rate(kvorum_uncertain_total[5m]) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot tell the outcome of {{ $value }} changes a second'
          what_to_do: 'The network between the nodes loses messages, or nodes are overloaded.'
      - alert: KvorumSlowDisk
        expr: rate(kvorum_write_stall_seconds_total[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} slows writes down, since compaction does not keep up'
          what_to_do: 'A faster disk, or more nodes.'
      - alert: KvorumBackupOld
        expr: >
          time() - max by (job) (kvorum_last_backup_timestamp_seconds) > 2 * 86400
          and max by (job) (kvorum_last_backup_timestamp_seconds) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'the last good backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old'
          what_to_do: 'Look why kvorum backup --cluster fails, or no longer runs.'
      - alert: KvorumNeverBackedUp
        # Not while there is nothing to lose.
        expr: >
          max by (job) (kvorum_last_backup_timestamp_seconds) == 0
          and max by (job) (redis_db_keys) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: 'there is no backup of {{ $labels.job }}'
          what_to_do: 'Let kvorum backup --cluster run once a day.'
      - alert: KvorumSlowCommands
        expr: sum by (instance, cmd) (rate(kvorum_slow_commands_seconds_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} serves nobody else {{ $value | humanizePercentage }} of the time, because of slow commands {{ $labels.cmd }}'
          what_to_do: 'kvorum status names them and the client that sends them; SLOWLOG GET has more.'
      - alert: KvorumRepliesNotRead
        expr: redis_client_recent_max_output_buffer_bytes > 4 * 1024 * 1024 and on (instance) kvorum_info
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'a client of {{ $labels.instance }} does not read its replies: {{ $value | humanize1024 }}B wait'
          what_to_do: 'kvorum status names it, and the command that disconnects it.'
      - alert: KvorumBusyLoop
        expr: kvorum_event_loop_delay_seconds > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'commands wait {{ $value }} s at {{ $labels.instance }}'
          what_to_do: 'kvorum status names slow commands and hot keys; SLOWLOG GET has more.'
