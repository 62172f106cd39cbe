# The unit tests that span eight hours or more. They evaluate the rules less often, which is quicker.
rule_files: [../../../systemd/alerts/ashlar.yml]
evaluation_interval: 10m
tests:
  - name: a whole cluster is quiet
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '2x1600'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
      - series: 'ashlar_placement_has_leader{instance="p1",job="ashlar",member="p1"}'
        values: '1x1600'
      - series: 'ashlar_unreadable_stripes{instance="p1",job="ashlar"}'
        values: '0x1600'
      - series: 'ashlar_metadata_shards{instance="p1",job="ashlar",state="at_edge"}'
        values: '0x1600'
      - series: 'ashlar_class_raw_bytes{class="STANDARD",instance="p1",job="ashlar",state="writable"}'
        values: '1000x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 8h
  - name: room that lasts for years is no ticket
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_class_raw_bytes{class="STANDARD",instance="p1",job="ashlar",state="writable"}'
        values: '10000000-1x1600'
      - series: 'ashlar_writable_bytes{instance="p1",job="ashlar"}' # small objects halve it
        values: '6000000x60 3000000x1540'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 8h
  - name: free space is low within a week
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_class_raw_bytes{class="STANDARD",instance="p1",job="ashlar",state="writable"}'
        values: '10000-1x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 8h
        exp_samples:
          - labels: '{alertname="AshlarFullWithinTwoWeeks",severity="ticket"}'
            value: 1
  - name: two builds since yesterday
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_build_info{job="ashlar",go="go1.26",revision="",instance="p1",service="placement",version="1"}'
        values: '1x1600'
      - series: 'ashlar_build_info{job="ashlar",go="go1.26",revision="",instance="b1",service="daemon",version="2"}'
        values: '1x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20h
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - labels: '{alertname="AshlarVersionsMixed",severity="ticket"}'
            value: 1
  - name: one build of all services
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_build_info{job="ashlar",go="go1.26",revision="",instance="p1",service="placement",version="1"}'
        values: '1x1600'
      - series: 'ashlar_build_info{job="ashlar",go="go1.26",revision="",instance="b1",service="daemon",version="1"}'
        values: '1x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 25h
