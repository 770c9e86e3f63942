# Prometheus alerts. Scrape /metrics of each member under the job name lkactor.
# List the members as static targets. With service discovery, a deleted pod is no longer a target,
# so LockServerDown does not fire for it.
# docs/guides/runbook.md says how to respond to each.
groups:
  - name: lkactor
    rules:
      - alert: LockServerDown
        expr: up{job="lkactor"} == 0
        for: 1m
        annotations:
          summary: "The lock server {{ $labels.instance }} is down. A cluster of three tolerates one failure."
      - alert: LockServiceHasNoLeader
        expr: (max(lkactor_leader) or vector(0)) == 0 # there is no series if all members are down
        for: 1m
        annotations:
          summary: "The cluster has no quorum, so locks cannot be acquired or kept alive."
      - alert: LockServiceHasTwoLeaders
        expr: sum(lkactor_leader) > 1
        for: 1m # members are scraped at different times, so a failover can briefly show two
        annotations:
          summary: "{{ $value }} servers act as the leader, so two jobs can hold the same lock."
      - alert: JobsWaitForLocks
        expr: max(lkactor_waiting) > 50 # all members report the same count
        for: 15m
        annotations:
          summary: "{{ $value }} jobs have been waiting for locks. The console shows what blocks them."
      - alert: JobIsStuck
        expr: max(lkactor_oldest_wait_seconds) > 1800 # raise it if healthy jobs wait longer
        annotations:
          summary: "A job has waited {{ $value | humanizeDuration }} for a lock. Run 'lkactor why' to see what blocks it."
      - alert: LeasesExpiring
        expr: sum(increase(lkactor_expiries_total[15m])) > 5
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} leases expired: jobs are dying or cannot reach the service."
      - alert: LockServerOverloaded
        # The series of a user and limit starts with its first rejection, which increase() does not count.
        expr: sum by (user, limit) ((lkactor_requests_rejected_total unless lkactor_requests_rejected_total offset 5m) or increase(lkactor_requests_rejected_total[5m])) > 0
        annotations:
          summary: "Requests of user '{{ $labels.user }}' exceed the {{ $labels.limit }} limit."
      - alert: LockHistoryHasGap
        expr: increase(lkactor_history_dropped_total[15m]) > 0
        annotations:
          summary: "{{ $labels.instance }} cannot write its history. Check its disk."
      - alert: LockServerReloadFailed
        expr: lkactor_reload_failed > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} cannot reload {{ $labels.files }} and uses the previous contents."
      - alert: LockServerCertificateExpiring
        expr: (lkactor_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 30 days."
