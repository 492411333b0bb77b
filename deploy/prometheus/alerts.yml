# Alerts for a peercron cluster. Critical ones need action now, warnings can wait. `peercron doctor` shows more details.
# The thresholds are examples. Adjust them to your jobs.
groups:
  - name: peercron
    rules:
      - alert: PeercronNoLeader
        expr: max by (job) (peercron_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader: no job starts, except in mode slice."
          action: Run peercron status and start the missing voters. If they are lost for good, use peercron recover.

      - alert: PeercronPlansNoSlots
        expr: max by (job) (peercron_has_leader - peercron_planning) == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has a leader that cannot plan: no job starts, except in mode slice."
          action: Run peercron doctor. It names the cause for each member.

      - alert: PeercronStatesDiffer
        expr: max by (job) (peercron_problems{problem=~"diverged|states_differ"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "The members of {{ $labels.job }} have different states."
          action: Run peercron doctor. It names the member and its repair.

      - alert: PeercronNodeDown
        expr: up{job="peercron"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          action: Check its log. peercron doctor shows what this means for the cluster.

      - alert: PeercronSurvivesNoFailure # remove this alert for two nodes without a witness: it would always fire
        expr: max by (job) (peercron_survives_members) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} stops if one more voter fails."
          action: Start the missing voter, or replace it with peercron member remove and peercron member add.

      - alert: PeercronLeaderChangesOften
        expr: max by (job) (increase(peercron_leader_changes_total[15m])) > 6
        labels: {severity: warning}
        annotations:
          summary: The leader of {{ $labels.job }} changes often.
          action: Check the network between the nodes, and the metrics of log fsync and event loop lag. Use --profile wan for long distances.

      - alert: PeercronFollowerBehind
        expr: max by (job, member) (peercron_member_behind_entries) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is behind with the log."
          action: Check its disk and its load. It cannot replace a failed voter until it has caught up.

      - alert: PeercronLogDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(peercron_log_fsync_duration_seconds_bucket[10m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Log writes on {{ $labels.instance }} take more than 100 ms.
          action: Use a separate or faster disk for the data directory.

      - alert: PeercronDiskAlmostFull
        expr: peercron_data_dir_free_bytes < 1e9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The data directory of {{ $labels.instance }} has less than 1 GB left. On a full disk the node lives on a reserve, and then halts.
          action: Free disk space.

      - alert: PeercronDiskFull # also without inodes, or at the end of a quota
        expr: max by (job) (peercron_problems{problem="disk_full"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A member of {{ $labels.job }} has a full disk. It lives on a reserve, and then halts.
          action: Make space there. peercron status names the member and the time that is left.

      - alert: PeercronCertificateExpires
        expr: peercron_certificate_days_left < 14
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The TLS certificate of {{ $labels.instance }} expires in less than two weeks.
          action: Renew it. The node loads the new files by itself.

      - alert: PeercronClockOff # from one second on, a node neither leads nor owns slices
        expr: max by (job, instance) (abs(peercron_clock_deviation_seconds)) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the other clocks by more than 0.5 s.
          action: Check its time service (chronyc tracking).

      - alert: PeercronPlannerOverdue
        expr: max by (job) (peercron_planner_overdue_seconds) > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The leader of {{ $labels.job }} is late with planned work.
          action: Check its event loop lag and log fsync, or choose another leader with peercron member transfer.

      - alert: PeercronBackupFails # not by peercron_backup_age_seconds, which also grows while nothing changes
        expr: peercron_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot save its backups."
          action: peercron doctor names the folder and the reason.

      - alert: PeercronRunsStartLate # jobs that wait for a lock, a pool or an earlier run also count
        expr: >-
          max by (job) (histogram_quantile(0.9, sum by (job, instance, le)
          (rate(peercron_run_start_lateness_seconds_bucket[10m])))) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 10 % of the runs of {{ $labels.job }} start more than 10 s late.
          action: peercron job explain shows why a job waits.

      - alert: PeercronSlotsMissed
        expr: max by (job, reason) (increase(peercron_slots_without_run_total{outcome="missed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Slots were missed: {{ $labels.reason }}."
          action: Find them with peercron job runs, and run them with peercron job backfill.

      - alert: PeercronJobFails # increase() extrapolates: two failures give just over 2, and more in a new series
        expr: max by (job, namespace, job_name) (increase(peercron_runs_finished_total{outcome=~"failed|timed_out|lost"}[1h])) > 2.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.job_name }} failed more than twice in the last hour."
          action: Read its output with peercron job logs.

      # To make sure that a job succeeds once a day, watch the time of its last success:
      # - alert: NightlyReportIsOld
      #   expr: time() - max by (job) (peercron_job_last_success_timestamp_seconds{job_name="nightly-report"}) > 26 * 3600

      - alert: PeercronDeadLetters
        expr: max by (job) (increase(peercron_dead_letters_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Items became dead letters after their last attempt.
          action: Find the reasons with peercron queue peek on the dead-letter queue, and retry the items with peercron queue replay.

      - alert: PeercronQueueOld
        expr: max by (job, namespace, queue) (peercron_queue_oldest_item_age_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The oldest item of {{ $labels.namespace }}/{{ $labels.queue }} has been waiting for more than an hour."
          action: Check with peercron queue list whether there are consumers and whether they keep up.
