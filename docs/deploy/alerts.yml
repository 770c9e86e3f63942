# Prometheus alerts. Scrape /metrics of each member under the job name lkactor.
# Give embedded engines and other clusters another job name, or they count as members.
# List the members as static targets. With service discovery, a deleted pod is no longer a target,
# so LockServerDown does not fire for it.
# Each alert links to its section of docs/guides/monitoring.md.
groups:
  - name: lkactor
    rules:
      - alert: LockServerDown
        expr: up{job="lkactor"} == 0
        for: 1m
        annotations:
          summary: "The lock server {{ $labels.instance }} is down. A cluster of three tolerates one failure."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserverdown
      - alert: LockServerNotReady
        expr: lkactor_ready == 0
        for: 5m # longer than a restart, including the time to catch up
        annotations:
          summary: "{{ $labels.instance }} runs, but takes no part in the cluster. Run 'lkactor cluster status'."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservernotready
      - alert: LockServiceLostRedundancy
        # The targets count too, because a server that was never added after a restore is not a voter.
        expr: max(lkactor_voters{job="lkactor"} or count(up{job="lkactor"})) - max(lkactor_voters_reachable{job="lkactor"}) > 0
        for: 5m
        annotations:
          summary: "The cluster lacks {{ $value }} of its members. Another failure may stop it."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicelostredundancy
      - alert: LockServiceHasNoLeader
        expr: (max(lkactor_leader{job="lkactor"}) or vector(0)) == 0 # there is no series if all members are down
        for: 1m
        annotations:
          summary: "The cluster has no quorum, so locks cannot be acquired or kept alive."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicehasnoleader
      - alert: LockServiceHasTwoLeaders
        expr: sum(lkactor_leader{job="lkactor"}) > 1
        for: 1m # members are scraped at different times, so a failover can briefly show two
        annotations:
          summary: "{{ $value }} servers act as the leader, so two jobs can hold the same lock."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservicehastwoleaders
      - alert: JobsWaitForLocks
        expr: max(lkactor_waiting) > 50 # all members report the same count
        for: 15m
        annotations:
          summary: "{{ $value }} jobs have been waiting for locks. The console shows what blocks them."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobswaitforlocks
      - alert: JobIsStuck
        expr: max(lkactor_oldest_wait_seconds) > 1800 # raise it if healthy jobs wait longer
        annotations:
          summary: "A job has waited {{ $value | humanizeDuration }} for a lock. Run 'lkactor why' to see what blocks it."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobisstuck
      - alert: JobsAreSkipped
        # A restart of the members can end this alert, which then returns with the next skipped run.
        expr: max(lkactor_longest_refusing_hold_seconds) > 3600 # raise it if healthy runs overlap later ones
        annotations:
          summary: "A job was skipped because its lock had been held for {{ $value | humanizeDuration }}. Run 'lkactor why'."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobsareskipped
      - alert: PoolIsPaused
        expr: max(lkactor_paused_pools) > 0
        for: 1h # raise it if planned pauses last longer
        annotations:
          summary: "Pools have been paused for an hour. Run 'lkactor pool list' to see who paused them."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#poolispaused
      - alert: LeasesExpiring
        expr: sum(increase(lkactor_expiries_total[15m])) > 5
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} leases expired: jobs are dying or cannot reach the service."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#leasesexpiring
      - alert: LockServerOverloaded
        # The series of a user and limit starts with its first rejection, which increase() does not count.
        # If there was no successful scrape 5 minutes ago, a series is new only if it was also absent before.
        expr: sum by (user, limit) ((lkactor_requests_rejected_total unless lkactor_requests_rejected_total offset 5m unless (last_over_time(lkactor_requests_rejected_total[1d] offset 5m) unless on (job, instance) up offset 5m == 1)) or increase(lkactor_requests_rejected_total[5m])) > 0
        annotations:
          summary: "Requests of user '{{ $labels.user }}' exceed the {{ $labels.limit }} limit."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserveroverloaded
      - alert: StoreQuotaNearlyFull
        expr: max by (user, limit) (lkactor_quota_used{limit="stored_bytes"} / lkactor_quota_max) > 0.8
        for: 1h
        annotations:
          summary: "User '{{ $labels.user }}' uses {{ $value | humanizePercentage }} of its stored_bytes quota. Run 'lkactor locks --stored'."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#storequotanearlyfull
      - alert: JobQuotaFull
        # A full quota has a little room whenever a job has just ended, or if the next job needs many leases.
        expr: max by (user, limit) (lkactor_quota_used{limit=~"sessions|leases"} / lkactor_quota_max) > 0.95
        for: 10m
        annotations:
          summary: "The {{ $labels.limit }} quota of user '{{ $labels.user }}' is full, so its new jobs wait. Run 'lkactor why'."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#jobquotafull
      - alert: LockHistoryHasGap
        expr: increase(lkactor_history_dropped_total[15m]) > 0
        annotations:
          summary: "{{ $labels.instance }} cannot write its history. Check its disk."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockhistoryhasgap
      - alert: LockServerReloadFailed
        expr: lkactor_reload_failed > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} cannot reload {{ $labels.files }} and uses the previous contents."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockserverreloadfailed
      - alert: LockServerCertificateExpiring
        expr: (lkactor_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 30 days."
          runbook_url: https://github.com/leasekeeper/lkactor/blob/main/docs/guides/monitoring.md#lockservercertificateexpiring
