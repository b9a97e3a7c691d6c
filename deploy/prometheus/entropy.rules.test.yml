# promtool test rules deploy/prometheus/entropy.rules.test.yml
rule_files: [entropy.rules.yml]
evaluation_interval: 1m
tests:
  - name: a host that is away for a minute is no news, for a quarter of an hour it is
    interval: 1m
    input_series:
      - {series: 'entropy_workers{state="lost"}', values: '0 1 0x5 2x30'}
      - {series: 'entropy_workers{state="alive"}', values: '5x40'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EntropyWorkerLost, exp_alerts: []}
      - eval_time: 30m
        alertname: EntropyWorkerLost
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 2 workers are lost
              description: Their jobs were retried on other workers where allowed. Find the lost workers with entropy worker ls, and check their power and network.
  - name: jobs wait and no worker is there
    interval: 1m
    input_series:
      - {series: 'entropy_jobs{state="pending"}', values: '7x20'}
      - {series: 'entropy_workers{state="alive"}', values: '1x5 0x15'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EntropyNobodyWorks, exp_alerts: []}
      - eval_time: 15m
        alertname: EntropyNobodyWorks
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "7 jobs are waiting and no worker is alive", description: "Run entropy worker ls to see the lost workers and their last heartbeats."}
  - name: hourly backups stop
    interval: 1m
    input_series:
      - {series: 'entropy_backup_verified_time_seconds', values: '60x240'}
      - {series: 'entropy_backup_interval_seconds', values: '3600x240'}
    alert_rule_test:
      - {eval_time: 170m, alertname: EntropyBackupIsOld, exp_alerts: []}
      - eval_time: 190m
        alertname: EntropyBackupIsOld
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: There is no recent verified backup, description: "Two scheduled backups in a row are missing, or none has succeeded yet. Run entropy status to see the cause."}
  - name: a failing worker and a stuck job
    interval: 1m
    input_series:
      - {series: 'entropy_healing_alarms{channel="failing"}', values: '0x9 1x20'}
      - {series: 'entropy_healing_alarms{channel="slow"}', values: '0x30'}
      - {series: 'entropy_healing_alarms{channel="stuck"}', values: '0x9 2x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname=~"EntropyWorkerIsUnwell|EntropyJobIsStuck"})', eval_time: 9m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname=~"EntropyWorkerIsUnwell|EntropyJobIsStuck",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 2}]}
  - name: a busy fabric raises nothing
    interval: 1m
    input_series:
      - {series: 'up{job="entropy"}', values: '1x120'}
      - {series: 'entropy_control_read_only', values: '0x120'}
      - {series: 'entropy_control_alarms', values: '0x120'}
      - {series: 'entropy_rules_storm', values: '0x120'}
      - {series: 'entropy_jobs{state="pending"}', values: '100x120'}
      - {series: 'entropy_jobs{state="running"}', values: '8x120'}
      - {series: 'entropy_workers{state="alive"}', values: '4x120'}
      - {series: 'entropy_workers{state="lost"}', values: '0x120'}
      - {series: 'entropy_fabric_occurrences_total{kind="job.started"}', values: '0+60x120'}
      - {series: 'entropy_fabric_occurrences_total{kind="job.succeeded"}', values: '0+58x120'}
      - {series: 'entropy_fabric_occurrences_total{kind="job.failed"}', values: '0+2x120'}
      - {series: 'entropy_outbox_lag_seconds{sink="bus"}', values: '0x120'}
      - {series: 'entropy_journal_commit_duration_seconds_bucket{le="0.1"}', values: '0+90x120'}
      - {series: 'entropy_journal_commit_duration_seconds_bucket{le="+Inf"}', values: '0+90x120'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 110m, exp_samples: []}
