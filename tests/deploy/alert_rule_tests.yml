# Tests of the alerts in deploy/prometheus, for `promtool test rules`.
rule_files: [RULES]
evaluation_interval: 15s
tests:
  - name: the alert fires if no node knows a leader for 30 seconds
    interval: 15s
    input_series:
      - series: peercron_has_leader{job="peercron", instance="a"}
        values: 1x4 0x20
      - series: peercron_has_leader{job="peercron", instance="b"}
        values: 0x4 1x4 0x20
    alert_rule_test:
      - {eval_time: 1m45s, alertname: PeercronNoLeader, exp_alerts: []}
      - eval_time: 3m30s
        alertname: PeercronNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: peercron}
            exp_annotations:
              summary: "peercron has no leader: no job starts, except in mode slice."
              action: Run peercron status and start the missing voters. If they are lost for good, use peercron recover.

  - name: the first missed slot causes one alert, although several nodes report it
    interval: 15s
    input_series:
      - series: peercron_slots_without_run_total{job="peercron", instance="a", outcome="missed", reason="misfire"}
        values: 0x8 1x100
      - series: peercron_slots_without_run_total{job="peercron", instance="b", outcome="missed", reason="misfire"}
        values: 0x8 1x100
      - series: peercron_slots_without_run_total{job="peercron", instance="a", outcome="skipped", reason="overlap"}
        values: 0+1x100
    alert_rule_test:
      - {eval_time: 1m30s, alertname: PeercronSlotsMissed, exp_alerts: []}
      - eval_time: 5m
        alertname: PeercronSlotsMissed
        exp_alerts:
          - exp_labels: {severity: warning, job: peercron, reason: misfire}
            exp_annotations:
              summary: "Slots were missed: misfire."
              action: Find them with peercron job runs, and run them with peercron job backfill.
      - {eval_time: 24m, alertname: PeercronSlotsMissed, exp_alerts: []}

  - name: a restart, which resets the counters, causes no alert
    interval: 15s
    input_series:
      - series: peercron_dead_letters_total{job="peercron", instance="a"}
        values: 7x20 0x20
    alert_rule_test:
      - {eval_time: 8m, alertname: PeercronDeadLetters, exp_alerts: []}

  - name: a job that fails twice causes no alert, also in a new series, and one that fails three times does
    interval: 17s # as in practice, samples miss the ends of the range
    input_series:
      - series: peercron_runs_finished_total{job="peercron", namespace="default", job_name="twice", outcome="failed"}
        values: 5x300 6x8 7x100
      - series: peercron_runs_finished_total{job="peercron", namespace="default", job_name="new", outcome="failed"}
        values: _x300 0 2x100
      - series: peercron_runs_finished_total{job="peercron", namespace="default", job_name="thrice", outcome="failed"}
        values: 5x300 6x8 7x40 8x60
    alert_rule_test:
      - {eval_time: 85m30s, alertname: PeercronJobFails, exp_alerts: []}
      - {eval_time: 95m, alertname: PeercronJobFails, exp_alerts: []}
      - eval_time: 106m
        alertname: PeercronJobFails
        exp_alerts:
          - exp_labels: {severity: warning, job: peercron, namespace: default, job_name: thrice}
            exp_annotations:
              summary: "default/thrice failed more than twice in the last hour."
              action: Read its output with peercron job logs.

  - name: runs that start late
    interval: 15s
    input_series:
      - series: peercron_run_start_lateness_seconds_bucket{job="peercron", instance="a", le="10.0"}
        values: 0+10x20 200+1x60
      - series: peercron_run_start_lateness_seconds_bucket{job="peercron", instance="a", le="30.0"}
        values: 0+10x20 200+10x60
      - series: peercron_run_start_lateness_seconds_bucket{job="peercron", instance="a", le="+Inf"}
        values: 0+10x20 200+10x60
    alert_rule_test:
      - {eval_time: 5m, alertname: PeercronRunsStartLate, exp_alerts: []}
      - eval_time: 19m
        alertname: PeercronRunsStartLate
        exp_alerts:
          - exp_labels: {severity: warning, job: peercron}
            exp_annotations:
              summary: 10 % of the runs of peercron start more than 10 s late.
              action: peercron job explain shows why a job waits.

  - name: a clock that is ahead or behind
    interval: 15s
    input_series:
      - series: peercron_clock_deviation_seconds{job="peercron", instance="a"}
        values: -0.7x20
      - series: peercron_clock_deviation_seconds{job="peercron", instance="b"}
        values: 0.3x20
    alert_rule_test:
      - eval_time: 3m
        alertname: PeercronClockOff
        exp_alerts:
          - exp_labels: {severity: warning, job: peercron, instance: a}
            exp_annotations:
              summary: The clock of a differs from the other clocks by more than 0.5 s.
              action: Check its time service (chronyc tracking).

  - name: a disk without inodes causes one alert, although it has free bytes
    interval: 15s
    input_series:
      - series: peercron_data_dir_free_bytes{job="peercron", instance="a"}
        values: 50000000000x20
      - series: peercron_problems{job="peercron", instance="a", problem="disk_full"}
        values: 0x4 1x20
      - series: peercron_problems{job="peercron", instance="b", problem="disk_full"}
        values: 0x4 1x20
    alert_rule_test:
      - {eval_time: 1m, alertname: PeercronDiskFull, exp_alerts: []}
      - eval_time: 2m
        alertname: PeercronDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: peercron}
            exp_annotations:
              summary: A member of peercron has a full disk. It lives on a reserve, and then halts.
              action: Make space there. peercron status names the member and the time that is left.
