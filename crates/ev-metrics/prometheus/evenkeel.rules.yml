# Alert rules for the metrics of Evenkeel. docs/user/monitoring.md says how to use them.
#
# Every host answers for the whole pool, so each rule takes the maximum over all hosts.
groups:
  - name: evenkeel
    rules:
      - alert: EvenkeelCriticalAlert
        expr: max by (pool, alert, object) (evenkeel_alert_active{severity="critical"}) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Pool {{ $labels.pool }}: {{ $labels.object }} has the alert {{ $labels.alert }}"
          description: "Run ev alert-list on a host of the pool. It says what to do."

      - alert: EvenkeelVmDown
        expr: max by (pool, vm) (evenkeel_vm_health{health="down"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Pool {{ $labels.pool }}: the VM {{ $labels.vm }} is down"
          description: "Run ev vm-show {{ $labels.vm }} on a host of the pool."

      - alert: EvenkeelVmWithoutRedundancy
        expr: max by (pool, vm) (evenkeel_vm_health{health="degraded"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Pool {{ $labels.pool }}: a further failure may stop the VM {{ $labels.vm }}"
          description: "Run ev vm-show {{ $labels.vm }} on a host of the pool."

      - alert: EvenkeelNoPoolMaster
        expr: max by (pool) (evenkeel_pool_has_master) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Pool {{ $labels.pool }} has no master: no VM can be started or taken over"
          description: "Bring back the hosts or quorum servers that don't respond: ev pool-show names them."

      # Nothing else in this file notices that all hosts are silent, because then there are no metrics.
      - alert: EvenkeelSilent
        expr: absent(evenkeel_build_info)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No host of any Evenkeel pool gives metrics"
          description: "Check the hosts' power and network, and whether the token of Prometheus has ended (ev token-list)."

      # The rule above is quiet while any other pool answers. This one forgets a pool after a day.
      - alert: EvenkeelPoolSilent
        expr: >
          group by (pool) (last_over_time(evenkeel_build_info[1d]))
          unless group by (pool) (evenkeel_build_info)
          and on () evenkeel_build_info
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No host of the pool {{ $labels.pool }} gives metrics"
          description: "Check the hosts' power and network, and whether the token of Prometheus has ended (ev token-list)."
