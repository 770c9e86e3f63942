# Tests for docs/deploy/alerts.yml. TestAlertsFire runs them with promtool.
rule_files: [../../../../docs/deploy/alerts.yml]
evaluation_interval: 1m
tests:
  - name: one server of three is down, and then all but one
    interval: 1m
    input_series:
      - {series: 'up{job="lkactor", instance="a"}', values: 1x10}
      - {series: 'up{job="lkactor", instance="b"}', values: 1x1 0x8}
      - {series: 'lkactor_leader{job="lkactor", instance="a"}', values: 1x4 0x5}
      - {series: 'lkactor_leader{job="lkactor", instance="c"}', values: 0x10}
    alert_rule_test:
      - {alertname: LockServerDown, eval_time: 1m}
      - alertname: LockServerDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: lkactor, instance: b}
            exp_annotations:
              summary: "The lock server b is down. A cluster of three tolerates one failure."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserverdown
      - {alertname: LockServiceHasNoLeader, eval_time: 4m}
      - alertname: LockServiceHasNoLeader
        eval_time: 6m
        exp_alerts:
          - exp_annotations:
              summary: "The cluster has no quorum, so locks cannot be acquired or kept alive."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicehasnoleader
  - name: a failover overlaps for one scrape, and then a second cluster appears
    interval: 1m
    input_series:
      - {series: 'lkactor_leader{job="lkactor", instance="a"}', values: 1x2 0x2 1x4}
      - {series: 'lkactor_leader{job="lkactor", instance="b"}', values: 0x1 1x8}
    alert_rule_test:
      - {alertname: LockServiceHasTwoLeaders, eval_time: 2m}
      - {alertname: LockServiceHasTwoLeaders, eval_time: 5m}
      - alertname: LockServiceHasTwoLeaders
        eval_time: 8m
        exp_alerts:
          - exp_annotations:
              summary: "2 servers act as the leader, so two jobs can hold the same lock."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicehastwoleaders
  - name: the only server is down
    interval: 1m
    input_series:
      - {series: 'lkactor_leader{job="lkactor", instance="a"}', values: 1x4 stale}
    alert_rule_test:
      - {alertname: LockServiceHasNoLeader, eval_time: 4m}
      - alertname: LockServiceHasNoLeader
        eval_time: 6m
        exp_alerts:
          - exp_annotations:
              summary: "The cluster has no quorum, so locks cannot be acquired or kept alive."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicehasnoleader
  - name: all three servers report 30 waiting jobs, and then 60
    interval: 1m
    input_series:
      - {series: 'lkactor_waiting{instance="a"}', values: 30x19 60x20}
      - {series: 'lkactor_waiting{instance="b"}', values: 30x19 60x20}
      - {series: 'lkactor_waiting{instance="c"}', values: 30x19 60x20}
    alert_rule_test:
      - {alertname: JobsWaitForLocks, eval_time: 19m}
      - alertname: JobsWaitForLocks
        eval_time: 35m
        exp_alerts:
          - exp_annotations:
              summary: "60 jobs have been waiting for locks. The console shows what blocks them."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobswaitforlocks
  - name: leases are released, and then they expire
    interval: 1m
    input_series:
      - {series: 'lkactor_hold_duration_seconds_count{cause="released"}', values: 0+9x40}
      - {series: 'lkactor_expiries_total{instance="a"}', values: 0x20 0+1x19}
      - {series: 'lkactor_expiries_total{instance="b"}', values: 0x20 0+1x19}
    alert_rule_test:
      - {alertname: LeasesExpiring, eval_time: 20m}
      - alertname: LeasesExpiring
        eval_time: 40m
        exp_alerts:
          - exp_annotations:
              summary: "30 leases expired: jobs are dying or cannot reach the service."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#leasesexpiring
  - name: the server rejects a request
    interval: 1m
    input_series:
      - {series: 'lkactor_requests_rejected_total{user="etl", limit="leases"}', values: _x10 1x5}
    alert_rule_test:
      - {alertname: LockServerOverloaded, eval_time: 9m}
      - alertname: LockServerOverloaded
        eval_time: 11m
        exp_alerts:
          - exp_labels: {user: etl, limit: leases}
            exp_annotations:
              summary: "Requests of user 'etl' exceed the leases limit."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserveroverloaded
  - name: a reload fails briefly, and then for good
    interval: 1m
    input_series:
      - {series: 'lkactor_reload_failed{instance="a", files="auth.yaml"}', values: 1x2 0x6 1x10}
    alert_rule_test:
      - {alertname: LockServerReloadFailed, eval_time: 2m}
      - alertname: LockServerReloadFailed
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, files: auth.yaml}
            exp_annotations:
              summary: "a cannot reload auth.yaml and uses the previous contents."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserverreloadfailed
  - name: a certificate expires in 30 days and 5 minutes
    interval: 1m
    input_series:
      - {series: 'lkactor_certificate_expiry_timestamp_seconds{instance="a", file="a.pem"}', values: 2592300x10}
    alert_rule_test:
      - {alertname: LockServerCertificateExpiring, eval_time: 4m}
      - alertname: LockServerCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: a, file: a.pem}
            exp_annotations:
              summary: "A certificate in a.pem on a expires within 30 days."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservercertificateexpiring
  - name: one job waits for more than 30 minutes, through a failover
    interval: 1m
    input_series:
      - {series: 'lkactor_oldest_wait_seconds{instance="a"}', values: 0+60x20 stale}
      - {series: 'lkactor_oldest_wait_seconds{instance="b"}', values: _x21 1260+60x40}
    alert_rule_test:
      - {alertname: JobIsStuck, eval_time: 29m}
      - alertname: JobIsStuck
        eval_time: 32m
        exp_alerts:
          - exp_annotations:
              summary: "A job has waited 32m 0s for a lock. Run 'lkactor why' to see what blocks it."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobisstuck
  - name: a member drops operations from its history
    interval: 1m
    input_series:
      - {series: 'lkactor_history_dropped_total{instance="a"}', values: 0x10 40x30}
    alert_rule_test:
      - {alertname: LockHistoryHasGap, eval_time: 9m}
      - alertname: LockHistoryHasGap
        eval_time: 12m
        exp_alerts:
          - exp_labels: {instance: a}
            exp_annotations:
              summary: "a cannot write its history. Check its disk."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockhistoryhasgap
      - {alertname: LockHistoryHasGap, eval_time: 30m}
  - name: a member restarts for three minutes, and later stops taking part
    interval: 1m
    input_series:
      - {series: 'up{job="lkactor", instance="a"}', values: 1x20}
      - {series: 'lkactor_voters{job="lkactor", instance="a"}', values: 3x20}
      - {series: 'lkactor_voters_reachable{job="lkactor", instance="a"}', values: 3 2x3 3x4 2x10}
      - {series: 'lkactor_ready{instance="b"}', values: 1 0x3 1x4 0x10}
    alert_rule_test:
      - {alertname: LockServerNotReady, eval_time: 4m}
      - {alertname: LockServiceLostRedundancy, eval_time: 4m}
      - alertname: LockServerNotReady
        eval_time: 15m
        exp_alerts:
          - exp_labels: {instance: b}
            exp_annotations:
              summary: "b runs, but takes no part in the cluster. Run 'lkactor cluster status'."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservernotready
      - alertname: LockServiceLostRedundancy
        eval_time: 15m
        exp_alerts:
          - exp_annotations:
              summary: "The cluster lacks 1 of its members. Another failure may stop it."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicelostredundancy
  - name: a job refuses the other machines at its start, and the next run two hours later
    interval: 1m
    input_series:
      - {series: 'lkactor_longest_refusing_hold_seconds{instance="a"}', values: 2x119 7200x10}
    alert_rule_test:
      - {alertname: JobsAreSkipped, eval_time: 119m}
      - alertname: JobsAreSkipped
        eval_time: 120m
        exp_alerts:
          - exp_annotations:
              summary: "A job was skipped because its lock had been held for 2h 0m 0s. Run 'lkactor why'."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobsareskipped
  - name: a short pause is intended, and a long one may have been forgotten
    interval: 1m
    input_series:
      - {series: 'lkactor_paused_pools{instance="a"}', values: 1x49 0x9 1x70}
      - {series: 'lkactor_paused_pools{instance="b"}', values: 1x49 0x9 1x70}
    alert_rule_test:
      - {alertname: PoolIsPaused, eval_time: 119m}
      - alertname: PoolIsPaused
        eval_time: 120m
        exp_alerts:
          - exp_annotations:
              summary: "Pools have been paused for an hour. Run 'lkactor pool list' to see who paused them."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#poolispaused
  - name: one user's records pass 80 % of the quota, and the leader changes
    interval: 1m
    input_series:
      - {series: 'lkactor_quota_used{instance="a", user="etl", limit="stored_bytes"}', values: 79x59 81x29 stale}
      - {series: 'lkactor_quota_max{instance="a", user="etl", limit="stored_bytes"}', values: 100x89 stale}
      - {series: 'lkactor_quota_used{instance="b", user="etl", limit="stored_bytes"}', values: _x90 81x40}
      - {series: 'lkactor_quota_max{instance="b", user="etl", limit="stored_bytes"}', values: _x90 100x40}
      - {series: 'lkactor_quota_used{instance="a", user="web", limit="stored_bytes"}', values: 80x130}
      - {series: 'lkactor_quota_max{instance="a", user="web", limit="stored_bytes"}', values: 100x130}
      - {series: 'lkactor_quota_used{instance="a", user="web", limit="sessions"}', values: 90x130}
      - {series: 'lkactor_quota_max{instance="a", user="web", limit="sessions"}', values: 100x130}
    alert_rule_test:
      - {alertname: StoreQuotaNearlyFull, eval_time: 119m}
      - alertname: StoreQuotaNearlyFull
        eval_time: 120m
        exp_alerts:
          - exp_labels: {user: etl, limit: stored_bytes}
            exp_annotations:
              summary: "User 'etl' uses 81% of its stored_bytes quota. Run 'lkactor locks --stored'."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#storequotanearlyfull
      - {alertname: JobQuotaFull, eval_time: 120m}
  - name: a burst fills a quota briefly, and then two quotas stay full while jobs come and go
    interval: 1m
    input_series:
      - {series: 'lkactor_quota_used{instance="a", user="etl", limit="sessions"}', values: 2000x7 100 2000 1992 2000x10}
      - {series: 'lkactor_quota_max{instance="a", user="etl", limit="sessions"}', values: 2000x20}
      - {series: 'lkactor_quota_used{instance="a", user="web", limit="leases"}', values: 0x8 9700x11}
      - {series: 'lkactor_quota_max{instance="a", user="web", limit="leases"}', values: 10000x20}
      - {series: 'lkactor_quota_used{instance="a", user="web", limit="stored_bytes"}', values: 100x20}
      - {series: 'lkactor_quota_max{instance="a", user="web", limit="stored_bytes"}', values: 100x20}
    alert_rule_test:
      - {alertname: JobQuotaFull, eval_time: 18m}
      - alertname: JobQuotaFull
        eval_time: 19m
        exp_alerts:
          - exp_labels: {user: etl, limit: sessions}
            exp_annotations:
              summary: "The sessions quota of user 'etl' is full, so its new jobs wait. Run 'lkactor why'."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobquotafull
          - exp_labels: {user: web, limit: leases}
            exp_annotations:
              summary: "The leases quota of user 'web' is full, so its new jobs wait. Run 'lkactor why'."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobquotafull
  - name: an embedded engine is scraped too, while the service loses a member and then its leader
    interval: 1m
    input_series:
      - {series: 'lkactor_leader{job="lkactor", instance="a"}', values: 1x7 0x3}
      - {series: 'lkactor_voters{job="lkactor", instance="a"}', values: 3x7 stale}
      - {series: 'lkactor_voters_reachable{job="lkactor", instance="a"}', values: 2x7 stale}
      - {series: 'lkactor_leader{job="scheduler", instance="s"}', values: 1x11}
      - {series: 'lkactor_voters{job="scheduler", instance="s"}', values: 5x11}
      - {series: 'lkactor_voters_reachable{job="scheduler", instance="s"}', values: 5x11}
    alert_rule_test:
      - {alertname: LockServiceHasTwoLeaders, eval_time: 6m}
      - alertname: LockServiceLostRedundancy
        eval_time: 6m
        exp_alerts:
          - exp_annotations:
              summary: "The cluster lacks 1 of its members. Another failure may stop it."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicelostredundancy
      - alertname: LockServiceHasNoLeader
        eval_time: 10m
        exp_alerts:
          - exp_annotations:
              summary: "The cluster has no quorum, so locks cannot be acquired or kept alive."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicehasnoleader
  - name: long after a rejection, one scrape fails, and later Prometheus is down for ten minutes
    interval: 1m
    input_series:
      - {series: 'up{job="lkactor", instance="a"}', values: 1x9 0 1x8 _x10 1x5}
      - series: 'lkactor_requests_rejected_total{job="lkactor", instance="a", user="etl", limit="leases"}'
        values: 1x9 stale 1x8 _x10 1x5
    alert_rule_test:
      - {alertname: LockServerOverloaded, eval_time: 15m}
      - {alertname: LockServerOverloaded, eval_time: 32m}
  - name: a server rejects a request before its first scrape, and another some time after a restart
    interval: 1m
    input_series:
      - {series: 'up{job="lkactor", instance="a"}', values: 0x9 1x9 0 1x15}
      - series: 'lkactor_requests_rejected_total{job="lkactor", instance="a", user="etl", limit="leases"}'
        values: _x10 1x9 stale _x9 1x5
    alert_rule_test:
      - alertname: LockServerOverloaded
        eval_time: 11m
        exp_alerts: &overloaded
          - exp_labels: {user: etl, limit: leases}
            exp_annotations:
              summary: "Requests of user 'etl' exceed the leases limit."
              runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserveroverloaded
      - {alertname: LockServerOverloaded, eval_time: 31m, exp_alerts: *overloaded}
