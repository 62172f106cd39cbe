# Unit tests of systemd/alerts/ashlar.yml, for promtool. p1 leads the quorum unless it is said.
rule_files: [../../../systemd/alerts/ashlar.yml]
evaluation_interval: 1m
tests:
  - name: a cluster that never survives more than one disk is quiet
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '1x100'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '1x100'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 1h
  - name: a host that restarts wakes nobody
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '2x9 1x8 2x60'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 14m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 18m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
  - name: one more loss is survived
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '2x9 1x60'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="AshlarLowRedundancy",severity="page"}'
            value: 1
  - name: several more losses are survived
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '3x9 2x100'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '3x110'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 60m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - labels: '{alertname="AshlarReducedRedundancy",severity="ticket"}'
            value: 1
  - name: no more loss is survived
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '2x9 0x60'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 12m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="AshlarNoRedundancy",severity="page-all"}'
            value: 1
  - name: a class with one parity piece does not silence another
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x100'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '1x100'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '1x100'
      - series: 'ashlar_class_survives_disks{instance="p1",job="ashlar",class="STANDARD"}'
        values: '2x19 1x80'
      - series: 'ashlar_class_survives_disks_whole{instance="p1",job="ashlar",class="STANDARD"}'
        values: '2x100'
      - series: 'ashlar_class_survives_disks{instance="p1",job="ashlar",class="WEAK"}'
        values: '1x100'
      - series: 'ashlar_class_survives_disks_whole{instance="p1",job="ashlar",class="WEAK"}'
        values: '1x100'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 19m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - labels: '{alertname="AshlarLowRedundancy",severity="page"}'
            value: 1
  - name: a class without parity does not silence another
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x100'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '0x100'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '0x100'
      - series: 'ashlar_class_survives_disks{instance="p1",job="ashlar",class="STANDARD"}'
        values: '2x19 0x80'
      - series: 'ashlar_class_survives_disks_whole{instance="p1",job="ashlar",class="STANDARD"}'
        values: '2x100'
      - series: 'ashlar_class_survives_disks{instance="p1",job="ashlar",class="WEAK"}'
        values: '0x100'
      - series: 'ashlar_class_survives_disks_whole{instance="p1",job="ashlar",class="WEAK"}'
        values: '0x100'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 19m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - labels: '{alertname="AshlarNoRedundancy",severity="page-all"}'
            value: 1
  - name: each class causes its own alert
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x100'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '1x19 0x80'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '1x100'
      - series: 'ashlar_class_survives_disks{instance="p1",job="ashlar",class="STANDARD"}'
        values: '3x19 2x80'
      - series: 'ashlar_class_survives_disks_whole{instance="p1",job="ashlar",class="STANDARD"}'
        values: '3x100'
      - series: 'ashlar_class_survives_disks{instance="p1",job="ashlar",class="WEAK"}'
        values: '1x19 0x80'
      - series: 'ashlar_class_survives_disks_whole{instance="p1",job="ashlar",class="WEAK"}'
        values: '1x100'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 19m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - labels: '{alertname="AshlarNoRedundancy",severity="page-all"}'
            value: 1
          - labels: '{alertname="AshlarReducedRedundancy",severity="ticket"}'
            value: 1
  - name: data cannot be read
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '2x9 -1x60'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - labels: '{alertname="AshlarUnreadable",severity="page-all"}'
            value: 1
  - name: stripes cannot be read though all disks are there
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '2x60'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
      - series: 'ashlar_unreadable_stripes{instance="p1",job="ashlar"}'
        values: '0x9 3x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - labels: '{alertname="AshlarUnreadable",severity="page-all"}'
            value: 1
  - name: the alert stays when the lead moves
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_survives_disks{instance="p1",job="ashlar"}'
        values: '1x30 stale'
      - series: 'ashlar_survives_disks_whole{instance="p1",job="ashlar"}'
        values: '2x1600'
      - series: 'ashlar_survives_disks{instance="p2",job="ashlar"}'
        values: '_x30 1x60'
      - series: 'ashlar_survives_disks_whole{instance="p2",job="ashlar"}'
        values: '_x30 2x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples:
          - labels: '{alertname="AshlarLowRedundancy",severity="page"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples:
          - labels: '{alertname="AshlarLowRedundancy",severity="page"}'
            value: 1
  - name: metadata can lose no more host
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_metadata_shards{instance="p1",job="ashlar",state="at_edge"}'
        values: '0x9 4x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - labels: '{alertname="AshlarMetadataAtEdge",severity="page"}'
            value: 1
  - name: some members have a leader
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_placement_has_leader{instance="p1",job="ashlar",member="p1"}'
        values: '1x60'
      - series: 'ashlar_placement_has_leader{instance="p2",job="ashlar",member="p2"}'
        values: '0x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
  - name: no member has a leader
    interval: 1m
    input_series:
      - series: 'ashlar_placement_has_leader{instance="p1",job="ashlar",member="p1"}'
        values: '0x60'
      - series: 'ashlar_placement_has_leader{instance="p2",job="ashlar",member="p2"}'
        values: '0x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="AshlarQuorumLost",severity="page"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="AshlarNotWatched",severity="page"}'
            value: 1
          - labels: '{alertname="AshlarQuorumLost",severity="page"}'
            value: 1
  - name: health codes become tickets and pages
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="FULL",severity="critical",subject=""}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="NEARFULL",severity="warning",subject=""}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="MOVES_STALLED",severity="warning",subject=""}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="DISK_REPLACE",severity="notice",subject="b1/d01"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="DISK_SMART",severity="warning",subject="b1/d02"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="HOST_DOWN",severity="warning",subject="b1"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="SCRUB_OVERDUE",severity="warning",subject="b1/d01"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="QUORUM_DEGRADED",severity="warning",subject="p2"}'
        values: '1x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - labels: '{alertname="AshlarDiskAttention",severity="ticket"}'
            value: 2
          - labels: '{alertname="AshlarHostAttention",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarNearFull",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarQuorumAttention",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarRepairStalled",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarScrubOverdue",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarWritesRefused",severity="page"}'
            value: 1
  - name: a gateway that tells the same codes adds no alert
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="g1",job="ashlar",code="FULL"}'
        values: '1x60'
      - series: 'ashlar_health{instance="g1",job="ashlar",code="DISK_SMART"}'
        values: '1x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 1h
  - name: moves that somebody paused are no ticket
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="MOVES_STALLED",severity="notice",subject=""}'
        values: '1x1600'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 2h
  - name: requests fail
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_s3_requests_total{instance="g1",job="ashlar",operation="GetObject",code="OK"}'
        values: '0+97x60'
      - series: 'ashlar_s3_requests_total{instance="g1",job="ashlar",operation="GetObject",code="InternalError"}'
        values: '0+3x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="AshlarS3Errors",severity="page"}'
            value: 1
  - name: requests that clients got wrong do not count
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x1600'
      - series: 'ashlar_s3_requests_total{instance="g1",job="ashlar",operation="GetObject",code="OK"}'
        values: '0+97x60'
      - series: 'ashlar_s3_requests_total{instance="g1",job="ashlar",operation="GetObject",code="NoSuchKey"}'
        values: '0+30x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
  - name: certificates are renewed in time
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x190'
      - series: 'ashlar_certificate_end_timestamp_seconds{certificate="service",instance="b1",job="ashlar"}'
        values: '3888000x190' # day 45
      - series: 'ashlar_certificate_end_timestamp_seconds{certificate="authority",instance="b1",job="ashlar"}'
        values: '900000000x190'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3h
  - name: two certificates end, and nobody has seen to it
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x190'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="CERTIFICATE_ENDS",severity="warning",subject="b1"}'
        values: '1x190'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="CERTIFICATE_ENDS",severity="warning",subject="b2"}'
        values: '1x190'
      - series: 'ashlar_certificate_end_timestamp_seconds{certificate="service",instance="b1",job="ashlar"}'
        values: '1218600x190' # 14 days and 2.5 hours
      - series: 'ashlar_certificate_end_timestamp_seconds{certificate="service",instance="b2",job="ashlar"}'
        values: '1218660x190'
      - series: 'ashlar_certificate_end_timestamp_seconds{certificate="authority",instance="b1",job="ashlar"}'
        values: '900000000x190'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 1h
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 140m
        exp_samples:
          - labels: '{alertname="AshlarCertificateAttention",severity="ticket"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - labels: '{alertname="AshlarCertificateAttention",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarCertificateEnds",severity="page"}'
            value: 1
    alert_rule_test:
      - alertname: AshlarCertificateEnds
        eval_time: 3h
        exp_alerts:
          - exp_labels: {job: ashlar, severity: page}
            exp_annotations:
              summary: Certificates of internal TLS expire within two weeks
              description: >-
                The first one expires in 13d 23h 30m 0s. The other services then reject the service that has it. If the
                CA's certificate expires, all others expire with it.
              remedy: >-
                Run `ashlar cert renew --role ROLE` on the server that CERTIFICATE_ENDS names, with the role that
                `ashlar status` shows. The command renews the certificate, or prints why it cannot. It also renews an
                expired one, or prints the commands that replace it. You need a new CA if the status shows
                AUTHORITY_ENDS, or if all placement members have lost the CA's key: see
                docs/tasks/security.md#lost-or-leaked-keys.
              runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarcertificateends
  - name: an authority that ends pages too
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x60'
      - series: 'ashlar_certificate_end_timestamp_seconds{certificate="authority",instance="g1",job="ashlar"}'
        values: '86400x60'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="AshlarCertificateEnds",severity="page"}'
            value: 1
  - name: keyrings differ and the backup is old
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x90'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="KEYRINGS_DIFFER",severity="warning",subject=""}'
        values: '1x90'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="BACKUP_OLD",severity="warning",subject=""}'
        values: '1x90'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - labels: '{alertname="AshlarGatewayAttention",severity="ticket"}'
            value: 1
          - labels: '{alertname="AshlarBackupOld",severity="ticket"}'
            value: 1
  - name: all gateways are offline
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="DEGRADED"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="NO_GATEWAY",severity="critical",subject=""}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="AshlarNoGateway",severity="page"}'
            value: 1
  - name: no site is the primary
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="DEGRADED"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="SITE_NO_PRIMARY",severity="critical",subject=""}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="AshlarSiteNotServing",severity="page"}'
            value: 1
  - name: an alert is not delivered
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x90'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="ALERT_FAILED",severity="warning",subject="ping of example.org"}'
        values: '1x90'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - labels: '{alertname="AshlarAlertFailed",severity="ticket"}'
            value: 1
  - name: the standby site is behind
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="SITE_BEHIND",severity="warning",subject=""}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="AshlarSiteAttention",severity="ticket"}'
            value: 1
  - name: events wait for their target
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="EVENTS_BEHIND",severity="warning",subject=""}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="AshlarTargetBehind",severity="ticket"}'
            value: 1
  - name: a gateway is overloaded
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="OVERLOADED",severity="warning",subject="gateway g1"}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="AshlarOverloaded",severity="ticket"}'
            value: 1
  - name: the journal is behind
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="JOURNAL_BEHIND",severity="warning",subject=""}'
        values: '1x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="AshlarJournalBehind",severity="ticket"}'
            value: 1
  - name: a faulty disk, and a service that cannot be scraped
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x30'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="DISK_SLOW",severity="warning",subject="b1/d02"}'
        values: '1x30'
      - series: 'up{instance="b1",job="ashlar"}'
        values: '0x30'
      - series: 'up{instance="b2",job="servers"}'
        values: '1 0x30'
      - series: 'ashlar_build_info{instance="b2",job="servers"}'
        values: '1 stale'
      - series: 'up{instance="printer",job="servers"}'
        values: '0x30'
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="AshlarDiskFaulty"}', value: 1}
          - {labels: '{alertname="AshlarScrapeFailing",instance="b1"}', value: 1}
          - {labels: '{alertname="AshlarScrapeFailing",instance="b2"}', value: 1}
  - name: an alert names the disk
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x60'
      - series: 'ashlar_health{instance="p1",job="ashlar",code="DISK_REPLACE",severity="notice",subject="b1/d02"}'
        values: '1x60'
    alert_rule_test:
      - alertname: AshlarDiskAttention
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: ashlar, code: DISK_REPLACE, severity: ticket, subject: b1/d02}
            exp_annotations:
              summary: 'b1/d02: DISK_REPLACE'
              description: A drive needs attention. If it lost data or was set back, redundancy is reduced until the rebuild ends.
              remedy: >-
                A drive is ready to be replaced, reports a SMART problem, has lost acknowledged writes, or was set back
                to an earlier state. The alert also fires if the daemon cannot use a configured drive, or if disks share
                one. `ashlar status` shows the cause. Pull a disk only when the status says that it is safe to pull. See
                docs/tasks/disks.md#replace-a-failed-disk.
              runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlardiskattention
  - name: one gateway that cannot replicate raises an alert without any lag
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x30'
      - series: 'ashlar_replication_away{instance="g1",job="ashlar",bucket="photos",destination="west/photos"}'
        values: '1x30'
      - series: 'ashlar_replication_away{instance="g2",job="ashlar",bucket="photos",destination="west/photos"}'
        values: '0x30'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="AshlarReplicationStopped",severity="ticket"}'
            value: 1
  - name: the slowest gateway decides how far replication is behind
    interval: 1m
    input_series:
      - series: 'ashlar_verdict{instance="p1",job="ashlar",verdict="HEALTHY"}'
        values: '1x90'
      - series: 'ashlar_replication_lag_seconds{instance="g1",job="ashlar",bucket="photos",destination="west/photos"}'
        values: '0+60x90'
      - series: 'ashlar_replication_lag_seconds{instance="g2",job="ashlar",bucket="photos",destination="west/photos"}'
        values: '0x90'
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples: []
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - labels: '{alertname="AshlarReplicationBehind",severity="ticket"}'
            value: 1
