# Alerts for Prometheus, checked with promtool. They judge by what is left, not by what
# happened: a disk that died while others have its pieces is no reason to wake anybody.
#
#   severity  means
#   page-all  data cannot be read, or the next loss may be one of data
#   page      one more loss is survived, or writes are refused
#   ticket    somebody should see to it on a working day
#
# The leader of the placement quorum tells of the cluster, and the lead moves: hence
# "without (instance)". runbook_url is a place in the manual; put in front where you keep it.
groups:
  - name: ashlar
    rules:
      - alert: AshlarUnreadable
        expr: max without (instance) (ashlar_unreadable_stripes) > 0 or min without (instance) (ashlar_survives_disks) < 0
        for: 1m
        labels: {severity: page-all}
        annotations:
          summary: Some data cannot be read now
          description: Too few pieces of some stripes, or too few replicas of some metadata, answer. What is missing is on disks and hosts that are away.
          runbook_url: docs/status.md#ashlarunreadable
      - alert: AshlarNoRedundancy
        expr: min without (instance) (ashlar_survives_disks < ashlar_survives_disks_whole) == 0
        for: 5m
        labels: {severity: page-all}
        annotations:
          summary: The next disk that fails can lose data
          description: All data can be read, but some of it has no piece to spare.
          runbook_url: docs/status.md#ashlarnoredundancy
      - alert: AshlarLowRedundancy
        expr: min without (instance) (ashlar_survives_disks < ashlar_survives_disks_whole) == 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: Only one more disk may fail
          description: For 15 minutes some data has had one piece to spare. A host that restarts is back sooner.
          runbook_url: docs/status.md#ashlarlowredundancy
      - alert: AshlarReducedRedundancy
        expr: min without (instance) (ashlar_survives_disks < ashlar_survives_disks_whole) > 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: Pieces are missing, {{ $value }} more disks may fail
          description: Repair should have ended this within the hour.
          runbook_url: docs/status.md#ashlarreducedredundancy
      - alert: AshlarMetadataAtEdge
        expr: max without (instance) (ashlar_metadata_shards{state="at_edge"}) > 0
        for: 20m
        labels: {severity: page}
        annotations:
          summary: The next host that goes makes keys unavailable
          description: '{{ $value }} metadata shards have just a majority of their replicas, and no other host has taken the place of the one that is away.'
          runbook_url: docs/status.md#ashlarmetadataatedge
      - alert: AshlarWritesRefused
        expr: max without (instance) (ashlar_health{code=~"FULL|WRITES_REFUSED|STATE_DIR_FULL",severity!=""}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }} on {{ . }}{{ end }}: PUTs are refused'
          description: Clients get 503 for some or all PUTs. Reads and deletes go on.
          runbook_url: docs/status.md#ashlarwritesrefused
      - alert: AshlarQuorumLost
        expr: max without (instance, member) (ashlar_placement_has_leader) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: The placement quorum has no leader
          description: Reads and writes go on from the last map, but a disk or host that fails now is not noticed and not repaired.
          runbook_url: docs/status.md#ashlarquorumlost
      - alert: AshlarNotWatched
        expr: absent(ashlar_verdict)
        for: 10m
        labels: {severity: page}
        annotations:
          summary: Nobody says how the cluster is
          description: No placement member that leads is scraped. All other alerts about the cluster are silent until one is.
          runbook_url: docs/status.md#ashlarnotwatched
      - alert: AshlarCertificateEnds
        expr: min without (instance, certificate) (ashlar_certificate_end_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: Certificates end within two weeks
          description: The first one ends in {{ $value | humanizeDuration }}. Then the others refuse its service.
          runbook_url: docs/status.md#ashlarcertificateends
      - alert: AshlarS3Errors
        expr: |
          sum without (instance, operation, code) (rate(ashlar_s3_requests_total{code=~"InternalError|ServiceUnavailable"}[5m]))
            / sum without (instance, operation, code) (rate(ashlar_s3_requests_total[5m])) > 0.01
        for: 10m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the S3 requests fail'
          description: Gateways have answered more than one request in a hundred with InternalError or ServiceUnavailable for 10 minutes.
          runbook_url: docs/status.md#ashlars3errors
      - alert: AshlarNearFull
        expr: max without (instance) (ashlar_health{code=~"NEARFULL|DISK_FULL|STATE_DIR_NEARFULL",severity!=""}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }} on {{ . }}{{ end }}: room runs out'
          description: PUTs will be refused when it is gone.
          runbook_url: docs/status.md#ashlarnearfull
      - alert: AshlarFullWithinTwoWeeks
        expr: predict_linear(max without (instance) (ashlar_writable_bytes)[1d:10m], 14 * 86400) < 0
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: At the pace of the last day the cluster is full within two weeks
          description: Order disks, or delete.
          runbook_url: docs/status.md#ashlarnearfull
      - alert: AshlarRepairStalled
        expr: max without (instance) (ashlar_health{code=~"MOVES_STALLED|GROUPS_NO_DISK|LAYOUT_BROKEN|REPLICAS_NO_HOST|REPLICAS_TOO_FEW",severity="warning"}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: Pieces do not get to the disks where they belong
          description: '{{ $labels.code }} has been raised for 30 minutes. Redundancy does not come back by itself until its cause is gone.'
          runbook_url: docs/status.md#ashlarrepairstalled
      - alert: AshlarDiskAttention
        expr: max without (instance) (ashlar_health{code=~"DISK_REPLACE|DISK_SMART|DISK_LOST_DATA|DISK_SET_BACK|DEVICE_REFUSED",severity!=""}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }}: {{ $labels.code }}'
          description: Nothing is at risk because of it. Replace the drive, or see to it, when convenient.
          runbook_url: docs/status.md#ashlardiskattention
      - alert: AshlarHostAttention
        expr: max without (instance) (ashlar_health{code=~"HOST_DOWN|HOST_OUT|ZONE_DOWN|HOST_SLOW|CLOCK_SKEW|PARTITION_SUSPECTED",severity!=""}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }}: {{ $labels.code }}'
          description: A host has been away, slow or wrong about the time for 30 minutes.
          runbook_url: docs/status.md#ashlarhostattention
      - alert: AshlarCertificateAttention
        expr: max without (instance, subject) (ashlar_health{code=~"CERTIFICATE_ENDS|AUTHORITY_ENDS",severity!=""}) > 0
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}: certificates are not renewed by themselves'
          description: There are weeks left to see to it. Without that the services refuse one another in the end.
          runbook_url: docs/status.md#ashlarcertificateends
      - alert: AshlarScrubOverdue
        expr: max without (instance) (ashlar_health{code="SCRUB_OVERDUE",severity!=""}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }} holds bytes that nobody verified for too long'
          description: Errors on it would be found only when the data is read.
          runbook_url: docs/status.md#ashlarscruboverdue
      - alert: AshlarQuorumAttention
        expr: max without (instance) (ashlar_health{code=~"QUORUM_DEGRADED|QUORUM_NEARFULL|QUORUM_OUTDATED",severity!=""}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: The quorum works, but a member is away or its store needs attention.
          runbook_url: docs/status.md#ashlarquorumattention
      - alert: AshlarVersionsMixed
        expr: count without (instance, service, version, revision, go) (count without (instance, service, go) (ashlar_build_info)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} builds run side by side since yesterday'
          description: An upgrade has not come to its end.
          runbook_url: docs/status.md#ashlarversionsmixed
      - alert: AshlarReplicationBehind
        expr: max without (instance) (ashlar_replication_lag_seconds) > 3600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.bucket }} is over an hour behind at {{ $labels.destination }}'
          description: What was written since has no copy at that destination.
          runbook_url: docs/status.md#ashlarreplicationbehind
