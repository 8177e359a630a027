# Tests of the alert rules: promtool test rules evenkeel.test.yml
rule_files:
  - evenkeel.rules.yml
evaluation_interval: 15s
tests:
  - name: each alert is told once although two hosts report it
    interval: 15s
    input_series:
      - series: evenkeel_build_info{pool="office", host="alpha", instance="alpha"}
        values: 1x40
      - series: evenkeel_alert_active{pool="office", alert="host-down", object="beta", severity="critical", instance="alpha"}
        values: 1x40
      - series: evenkeel_alert_active{pool="office", alert="host-down", object="beta", severity="critical", instance="beta"}
        values: 1x40
      - series: evenkeel_alert_active{pool="office", alert="no-redundancy", object="db01", severity="warning", instance="alpha"}
        values: 1x40
      - series: evenkeel_vm_health{pool="office", vm="db01", health="down", instance="alpha"}
        values: 0x20 1x20
      - series: evenkeel_vm_health{pool="office", vm="db01", health="down", instance="beta"}
        values: 0x20 1x20
      - series: evenkeel_pool_has_master{pool="office", instance="alpha"}
        values: 1x40
      - series: evenkeel_pool_has_master{pool="office", instance="beta"}
        values: 0x40
    alert_rule_test:
      - eval_time: 2m
        alertname: EvenkeelCriticalAlert
        exp_alerts:
          - exp_labels: {severity: critical, pool: office, alert: host-down, object: beta}
            exp_annotations:
              summary: "Pool office: beta has the alert host-down"
              description: "Run ev alert-list on a host of the pool. It says what to do."
      - eval_time: 4m
        alertname: EvenkeelVmDown
        exp_alerts: []
      - eval_time: 8m
        alertname: EvenkeelVmDown
        exp_alerts:
          - exp_labels: {severity: critical, pool: office, vm: db01}
            exp_annotations:
              summary: "Pool office: the VM db01 is down"
              description: "Run ev vm-show db01 on a host of the pool."
      # One host that is cut off does not see the master, and the other one does.
      - eval_time: 8m
        alertname: EvenkeelNoPoolMaster
        exp_alerts: []
      - eval_time: 8m
        alertname: EvenkeelSilent
        exp_alerts: []

  - name: silence of all hosts is an alert
    interval: 15s
    input_series:
      - series: evenkeel_build_info{pool="office", host="alpha", instance="alpha"}
        values: 1x4 stale
    alert_rule_test:
      - eval_time: 2m
        alertname: EvenkeelSilent
        exp_alerts: []
      - eval_time: 5m
        alertname: EvenkeelSilent
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No host of any Evenkeel pool gives metrics"
              description: "Check the hosts' power and network, and whether the token of Prometheus has ended (ev token-list)."

  - name: silence of one pool is an alert while another pool answers
    interval: 15s
    input_series:
      - series: evenkeel_build_info{pool="office", host="alpha", instance="alpha"}
        values: 1x4 stale
      - series: evenkeel_build_info{pool="plant", host="gamma", instance="gamma"}
        values: 1x40
    alert_rule_test:
      - eval_time: 5m
        alertname: EvenkeelPoolSilent
        exp_alerts:
          - exp_labels: {severity: critical, pool: office}
            exp_annotations:
              summary: "No host of the pool office gives metrics"
              description: "Check the hosts' power and network, and whether the token of Prometheus has ended (ev token-list)."
