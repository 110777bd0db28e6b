# Alert rules for Prometheus, for both spellings of the names. docs/runbook.md says more about each symptom.
groups:
  - name: milena
    rules:
      # A broker that was stopped on purpose has an alert of its own. Its last scrape tells its id.
      - alert: MilenaBrokerDown
        expr: up{kafka_cluster!=""} == 0 unless on (kafka_cluster, instance) (last_over_time(kafka_broker_info[1d])
          and on (kafka_cluster, id) milena_broker_condition{condition=~"stopped|drained"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer the scraper."
          action: "Start the node if `milena doctor` says that it has ended. Otherwise check its HTTP port."
      - alert: MilenaBrokerStopped
        expr: max by (kafka_cluster, id) (milena_broker_condition{condition="stopped"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.id }} was stopped and has not come back."
          action: "Start it, or remove it for good with `milena cluster drain`."
      - alert: MilenaBrokerDrained
        expr: max by (kafka_cluster, id) (milena_broker_condition{condition="drained"})
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "Broker {{ $labels.id }} is drained and no longer runs."
          action: "Remove it from the scraper's targets, and run `milena cluster unregister {{ $labels.id }}`."
      - alert: MilenaBrokerDiskFull
        expr: max by (kafka_cluster, id) (milena_broker_condition{condition="disk-full"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.id }} runs, but leads nothing because its disk is full."
          action: "Enlarge the volume or delete other files on it. The broker needs no restart."
      - alert: MilenaNoController
        expr: sum by (kafka_cluster) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no controller, or the controller does not answer the scraper."
          action: "Start a majority of the voters. `milena cluster health` names the silent ones."
      - alert: MilenaNoRaftLeader
        expr: max by (kafka_cluster, group) (milena_raft_group_leader{group!="cluster"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The Raft group {{ $labels.group }} has no leader, or its leader does not answer the scraper."
          action: "Start a majority of its voters. `milena cluster describe` lists them."
      - alert: MilenaOfflinePartitions
        expr: sum by (kafka_cluster) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader."
          action: "`milena explain partition TOPIC N` names the broker that must come back."
      - alert: MilenaUnderMinIsr
        expr: sum by (kafka_cluster) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse producers with acks=all."
          action: "Bring their replicas back. `milena cluster events --kind isr` says why they left."
      - alert: MilenaUnderReplicated
        expr: sum by (kafka_cluster) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have replicas out of sync."
          action: "Restart no further broker, and run `milena doctor`."
      - alert: MilenaFencedBrokers
        expr: count by (kafka_cluster) (milena_broker_condition{condition!~"up|stopped|drained|disk-full"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced."
          action: "`milena doctor` says why, and what to do."
      - alert: MilenaUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
          or increase(kafka_controller_controllerstats_uncleanleaderelectionspersec[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Acknowledged records may be lost."
          action: "`milena cluster events --kind election,truncation` names the partitions. Tell their owners."
      # The value is the time until producers are refused. A disk that is less than half full may be growing into its
      # retention, or receiving replicas.
      - alert: MilenaDiskFullInHours
        expr: clamp_min(milena_volume_free_bytes - milena_disk_reserve_bytes, 0)
          / -(deriv(milena_volume_free_bytes[30m]) < 0) < 4 * 3600
          and milena_volume_free_bytes < milena_volume_total_bytes / 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}."
          action: "`milena doctor` names the topics that grow. Lower their retention, or enlarge the volume."
      - alert: MilenaDiskFullInDays
        expr: clamp_min(milena_volume_free_bytes - milena_disk_reserve_bytes, 0)
          / -(deriv(milena_volume_free_bytes[1d]) < 0) < 3 * 86400
          and milena_volume_free_bytes < milena_volume_total_bytes / 2
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}."
          action: "`milena doctor` names the topics that grow. Lower their retention, or enlarge the volume."
      - alert: MilenaDiskIsShort
        expr: 1 - milena_volume_free_bytes / milena_volume_total_bytes > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          action: "Enlarge the volume, or lower the retention of the largest topics."
      - alert: MilenaDiskFillsUp
        expr: milena_disk_level >= 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} is nearly full."
          action: "Enlarge the volume, or lower the retention of the largest topics."
      # The broker may not answer the scraper meanwhile, so the controller's report counts too.
      - alert: MilenaDiskStandsStill
        expr: milena_disk_standstill_seconds > 5
          or max by (kafka_cluster, id) (milena_broker_condition{condition="disk-stands-still"})
        labels: {severity: warning}
        annotations:
          summary: "A disk of broker {{ or $labels.instance $labels.id }} finishes no write."
          action: "Check the device. Other brokers take over after milena.disk.stall.timeout.ms."
      - alert: MilenaDirectoryFailed
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "A data directory of {{ $labels.instance }} has failed."
          action: "Repair the disk or take it out of log.dirs, then restart the broker."
      - alert: MilenaDamagedLog
        expr: increase(milena_damaged_logs_total[1h]) > 0
          or (milena_damaged_logs_total > 0 unless milena_damaged_logs_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found a damaged log and copies it anew."
          action: "Check the disk. `milena cluster events --kind disk` names the partition."
      - alert: MilenaRepairedSegment
        expr: increase(milena_repaired_segments_total[1h]) > 0
          or (milena_repaired_segments_total > 0 unless milena_repaired_segments_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired a damaged segment."
          action: "Check the disk. `milena cluster events --kind disk` names the file."
      - alert: MilenaDamagedSegment
        expr: milena_damaged_segments > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot repair a damaged segment."
          action: "Start the other replicas. `milena doctor` names the file and its offsets."
      - alert: MilenaUncleanablePartitions
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        labels: {severity: warning}
        annotations:
          summary: "A compacted partition on {{ $labels.instance }} cannot be cleaned, and grows."
          action: "Look for `cleaning failed` in the log of the broker."
      - alert: MilenaGroupFallsBehind
        expr: max by (kafka_cluster, group) (kafka_consumergroup_group_max_lag_seconds) > 600
          and max by (kafka_cluster, group) (milena_consumergroup_catch_up_seconds) > 600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is ten minutes behind and does not catch up soon."
          action: "`milena group describe GROUP` shows partitions and members. Add consumers, or delete an unused group."
      - alert: MilenaRetentionOvertakesGroup
        expr: min by (kafka_cluster, group) (milena_consumergroup_seconds_until_loss) < +Inf
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Retention deletes unread records of group {{ $labels.group }} in {{ $value | humanizeDuration }}."
          action: "Start or add consumers, raise the topic's retention, or delete an unused group."
      - alert: MilenaGroupMissedRecords
        # A series can begin above 0, as after a start.
        expr: sum by (kafka_cluster, group) (increase(milena_consumergroup_missed_records_total[15m])) > 0
          or sum by (kafka_cluster, group) (milena_consumergroup_missed_records_total
            unless milena_consumergroup_missed_records_total offset 15m) > 0
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has missed records, because its next ones were deleted."
          action: "`milena cluster events --kind missed` has the partitions and offsets."
      - alert: MilenaGroupsOmitted
        expr: max by (kafka_cluster) (milena_consumergroup_omitted_groups) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups have no series of their lag, and raise no alert."
          action: "An application may use a new group id each time. `milena doctor` names it."
      - alert: MilenaSlowProduce
        expr: kafka_network_requestmetrics_totaltimems{request="Produce",quantile="0.99"} > 500
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Producers wait long for {{ $labels.instance }}."
          action: "`milena cluster events --kind slow-request` shows where the time went."
      - alert: MilenaLateTransaction
        expr: sum by (kafka_cluster) (kafka_server_replicamanager_partitionswithlatetransactionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Consumers with read_committed stand still in {{ $value }} partitions."
          action: "`milena txn find-hanging --longer-than 0` names the transactions. Abort them."
      - alert: MilenaSettingsDiffer
        expr: max by (kafka_cluster) (milena_different_settings) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} settings that must agree differ between the brokers."
          action: "`milena doctor` names them, and the value that is in force."
      - alert: MilenaListenerIsWrong
        expr: milena_listener_faults > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks a listener of the other brokers, or advertises the address of one."
          action: "`milena doctor` names the listener. Correct the broker's settings, and restart it."
      - alert: MilenaCertificateExpires
        expr: milena_tls_certificate_expiry_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within two weeks."
          action: "Replace its file. The broker reads it without a restart."
      - alert: MilenaRenewalRefused
        expr: milena_tls_renewal_refused > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.listener }} on {{ $labels.instance }} has not taken its renewed certificate."
          action: "`milena doctor` says why. Correct the file before the broker restarts."
      - alert: MilenaMirrorNeedsDecision
        expr: milena_mirror_topics{state="failed"} > 0 or milena_mirror_lost_records > 0
        labels: {severity: critical}
        annotations:
          summary: "Mirror {{ $labels.mirror }} has a failed topic, or has lost records."
          action: "`milena mirror status` shows the reason and the commands."
      - alert: MilenaMirrorIsBehind
        expr: max by (kafka_cluster, mirror) (milena_mirror_lag_seconds) > 300
          or max by (kafka_cluster, mirror) (milena_mirror_offsets_age_seconds) > 300
          or max by (kafka_cluster, mirror) (milena_mirror_source_error_seconds) > 0
          or max by (kafka_cluster, mirror) (milena_mirror_stalled_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is behind its source, or does not reach it."
          action: "`milena mirror status` shows the lag, and what holds it back."
      - alert: MilenaStandbyNotReady
        expr: max by (kafka_cluster, mirror) (milena_mirror_failover_ready) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A failover of mirror {{ $labels.mirror }} would cost more than a short lag."
          action: "`milena mirror status` gives the reasons in its rows `ready`."
      - alert: MilenaMirrorLateRecords
        expr: milena_mirror_topics_with_late_records > 0
        labels: {severity: critical}
        annotations:
          summary: "Producers still write to the source of mirror {{ $labels.mirror }} after its promotion."
          action: "`milena mirror status` names the partitions. Move those producers, and send their records again."
      - alert: MilenaTierFails
        expr: milena_tier_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its store, or read from it."
          action: "`milena tier status` shows the error. Records stay on the disks meanwhile."
      - alert: MilenaBackupIsOld
        # A coordinator that has never written a backup has no age, and raises MilenaTierFails.
        expr: milena_tier_backup_age_seconds > 900
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup of {{ $labels.instance }} is older than 15 minutes."
          action: "`milena tier status` shows why. `milena backup verify` shows what a restore would give."
      - alert: MilenaUploadsWait
        expr: milena_tier_oldest_pending_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Records on {{ $labels.instance }} have waited an hour for their upload."
          action: "`milena tier status` names the topic. Look for an open transaction, unless uploads lag on purpose."
      - alert: MilenaTierDiskFills
        expr: milena_tier_disk_full_in_seconds < 4 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Uploads of {{ $labels.instance }} fail, and its disk is full within four hours."
          action: "Bring the store back, or enlarge the disk. Producers are refused when it is full."
      - alert: MilenaShareKeyIsStuck
        expr: milena_sharegroup_stuck_key_records > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One key in {{ $labels.topic }}-{{ $labels.partition }} holds back records of {{ $labels.group }}."
          action: "`milena group describe` names the key. Repair its work, or reject its records."
      - alert: MilenaShareGroupKeepsRecords
        expr: milena_sharegroup_kept_bytes > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} grows beyond its retention for {{ $labels.group }}."
          action: "`milena doctor` names the record that waits. Raise the retention, or let the group finish it."
      - alert: MilenaShareRecordsDeleted
        expr: increase(milena_share_deleted_waiting_records_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has deleted records that a share group had yet to get."
          action: "`milena cluster events --kind group` names the group and the partition."
