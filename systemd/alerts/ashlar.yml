# Alerts for Prometheus, checked with promtool. They are based on the remaining redundancy,
# not on individual failures: a failed disk whose data was rebuilt pages nobody.
#
#   severity  means
#   page-all  data is unreadable, or the next failure can lose data
#   page      only one more failure is tolerated, or writes are rejected
#   ticket    handle it on a working day
#
# Only the placement leader exports the cluster's metrics, and the leader changes: hence
# "without (instance)". runbook_url points to the manual that the package installs. That page,
# docs/reference/alerts.md, is generated from this file.
groups:
  - name: ashlar
    rules:
      - alert: AshlarUnreadable
        expr: max without (instance) (ashlar_unreadable_stripes) > 0 or min without (instance) (ashlar_survives_disks) < 0
        for: 1m
        labels: {severity: page-all}
        annotations:
          summary: Some data cannot be read now
          description: Some stripes have too few available pieces, or a metadata shard has too few available replicas or no leader.
          remedy: >-
            Bring back the hosts and disks that `ashlar status` names, the most recent failure first. Do not remove,
            wipe or replace anything until the alert clears. `ashlar repair report` shows what is missing. If hosts or
            disks are destroyed, see docs/tasks/recovery.md.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarunreadable
      # The next three rules compare each storage class with its own intact state, so that a weak class
      # silences no other. Leaders of versions 1 to 5 export only the metrics after "or".
      - alert: AshlarNoRedundancy
        expr: min without (instance, class) ((ashlar_class_survives_disks < ashlar_class_survives_disks_whole or ashlar_survives_disks < ashlar_survives_disks_whole) == 0)
        for: 5m
        labels: {severity: page-all}
        annotations:
          summary: The next disk that fails can lose data
          description: Some data is readable, but has no spare piece.
          remedy: >-
            Do not restart a host or pull a disk. Bring back what is offline if that is quick. Otherwise check that the
            rebuild is making progress. This alert does not cover a storage class that has an erasure code without
            parity pieces.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarnoredundancy
      - alert: AshlarLowRedundancy
        expr: min without (instance, class) ((ashlar_class_survives_disks < ashlar_class_survives_disks_whole or ashlar_survives_disks < ashlar_survives_disks_whole) == 1)
        for: 15m
        labels: {severity: page}
        annotations:
          summary: Only one more disk may fail
          description: Some data has had only one spare piece for 15 minutes, longer than a restart lasts.
          remedy: >-
            Check that the rebuild is making progress, and postpone maintenance. Small objects have three copies by
            default, so every disk failure causes this state. So does an offline host, even during a maintenance. If
            your rebuilds exceed 15 minutes and should not page anybody, increase the alert's `for`. This alert does not
            cover a storage class that has an erasure code with fewer than two parity pieces.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarlowredundancy
      - alert: AshlarReducedRedundancy
        expr: min without (instance, class) ((ashlar_class_survives_disks < ashlar_class_survives_disks_whole or ashlar_survives_disks < ashlar_survives_disks_whole) > 1)
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: Pieces are missing, {{ $value }} more disks may fail
          description: Redundancy has been reduced for an hour.
          remedy: >-
            `ashlar status` shows why. This alert covers a storage class only if each of its erasure codes, including
            that of small objects, has three or more parity pieces. With three copies, AshlarLowRedundancy fires
            instead.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarreducedredundancy
      - alert: AshlarMetadataAtEdge
        expr: max without (instance) (ashlar_metadata_shards{state="at_edge"}) > 0
        for: 20m
        labels: {severity: page}
        annotations:
          summary: The next host failure can make objects unavailable
          description: '{{ $value }} metadata shards have only a bare majority of their replicas, and the missing ones were not replaced.'
          remedy: >-
            `ashlar shard list` shows these shards as degraded. Bring the offline hosts back, or add a host. Each shard
            needs three online hosts with free space in their state directories.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarmetadataatedge
      - alert: AshlarWritesRefused
        expr: max without (instance) (ashlar_health{code=~"FULL|WRITES_REFUSED|STATE_DIR_FULL",severity!=""}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }} on {{ . }}{{ end }}: PUTs are rejected'
          description: Clients get 503 for some or all PUTs. With FULL, PUTs may instead go to handoff disks.
          remedy: >-
            `ashlar status` shows which requests fail. For FULL, follow its advice, which is usually to delete objects
            or add capacity. For STATE_DIR_FULL, enlarge the volume of the state directory. For WRITES_REFUSED, bring
            hosts and disks back. See docs/reference/health-codes.md#capacity.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarwritesrefused
      - alert: AshlarNoGateway
        expr: max without (instance) (ashlar_health{code="NO_GATEWAY",severity!=""}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No gateway is online
          description: All gateways are stopped, or cannot reach the placement quorum.
          remedy: >-
            Start `ashlar-gateway` on the servers that serve S3. If a gateway fails or already runs, read its log. See
            docs/reference/health-codes.md#no_gateway.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarnogateway
      - alert: AshlarQuorumLost
        expr: max without (instance, member) (ashlar_placement_has_leader) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: The placement quorum has no leader
          description: Whether objects can be read and written is unknown. New failures are neither noticed nor repaired.
          remedy: >-
            Check whether clients are served. Start `ashlar-placement` on the offline members. If half or more of the
            members are permanently lost, see docs/tasks/placement.md#recover-the-quorum. If no member is running,
            AshlarNotWatched fires instead.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarquorumlost
      - alert: AshlarRecoveryNeeded
        expr: max without (instance) (ashlar_health{code=~"QUORUM_OUTDATED|SHARDS_MISSING|RECOVERY_UNFINISHED",severity!=""}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.code }}: the cluster map or the metadata does not match the stored data'
          description: Requests can fail until ashlar recover has run.
          remedy: >-
            A part of the cluster was restored from an older copy, or its recovery is unfinished. Run the command that
            `ashlar status` prints. See docs/tasks/snapshots.md and docs/tasks/recovery.md#an-unfinished-recovery.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarrecoveryneeded
      - alert: AshlarNotWatched
        expr: absent(ashlar_verdict)
        for: 10m
        labels: {severity: page}
        annotations:
          summary: The cluster is not monitored
          description: The placement leader is not scraped, or there is none, so the alerts about the cluster's health are silent.
          remedy: >-
            Check that all placement members are running, have a `metrics` address in placement.toml, and are scraped at
            that address. If one Prometheus server scrapes several clusters, this alert fires only when it scrapes the
            leader of none of them.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarnotwatched
      - alert: AshlarCertificateEnds
        expr: min without (instance, certificate) (ashlar_certificate_end_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: Certificates of internal TLS expire within two weeks
          description: >-
            The first one expires in {{ $value | humanizeDuration }}. The other services then reject the service that
            has it. If the CA's certificate expires, all others expire with it.
          remedy: >-
            Run `ashlar cert renew --role ROLE` on the server that CERTIFICATE_ENDS names, with the role that
            `ashlar status` shows. The command renews the certificate, or prints why it cannot. It also renews an
            expired one, or prints the commands that replace it. You need a new CA if the status shows
            AUTHORITY_ENDS, or if all placement members have lost the CA's key: see
            docs/tasks/security.md#lost-or-leaked-keys.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarcertificateends
      - alert: AshlarS3Errors
        expr: |
          sum without (instance, operation, code) (rate(ashlar_s3_requests_total{code=~"InternalError|ServiceUnavailable"}[5m]))
            / sum without (instance, operation, code) (rate(ashlar_s3_requests_total[5m])) > 0.01
        for: 10m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the S3 requests fail'
          description: More than 1 % of the requests have failed with InternalError or ServiceUnavailable for 10 minutes.
          remedy: >-
            `ashlar trace --errors` shows failing requests, and `journalctl -p warning -u ashlar-gateway` the gateways'
            logs. The alert does not count 503 SlowDown, which an overloaded gateway or a full cluster returns.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlars3errors
      - alert: AshlarOverloaded
        expr: max without (instance) (ashlar_health{code="OVERLOADED",severity!=""}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }} keeps rejecting requests'
          description: Clients send more requests at once than the gateway's memory holds. The heaviest get 503 SlowDown.
          remedy: >-
            `ashlar status` names the heaviest client. See docs/reference/resources.md#memory-for-requests.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlaroverloaded
      - alert: AshlarNearFull
        expr: max without (instance) (ashlar_health{code=~"NEARFULL|DISK_FULL|STATE_DIR_NEARFULL",severity!=""}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }} on {{ . }}{{ end }}: free space is low'
          description: When free space runs out, new objects go to handoff disks, or PUTs are rejected.
          remedy: >-
            The cluster, a storage class or the volume of a daemon's state directory is at least 85 % full, that volume
            is filling fast, or a disk is at least 95 % full or accepts no more pieces. `ashlar status` shows how much
            can still be written. Delete objects, or add disks and run `ashlar plan` and `ashlar apply PLAN`. For a
            state directory, enlarge its volume.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarnearfull
      - alert: AshlarFullWithinTwoWeeks
        # In raw bytes, because user bytes also fall when the mix of object sizes changes.
        expr: predict_linear(max without (instance) (ashlar_class_raw_bytes{state="writable"})[1d:10m], 14 * 86400) < 0
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: At the last day's growth rate, the cluster is full within two weeks
          description: Add disks, or delete objects.
          remedy: >-
            `ashlar capacity` shows the growth. After you add disks, run `ashlar plan` and `ashlar apply PLAN`. Each
            storage class has its own alert, which covers the disks of its large objects.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarfullwithintwoweeks
      - alert: AshlarRepairStalled
        expr: max without (instance) (ashlar_health{code=~"MOVES_STALLED|REPAIR_STALLED|CHECK_STALLED|TRASH_BEHIND|GROUPS_NO_DISK|LAYOUT_BROKEN|REPLICAS_NO_HOST|REPLICAS_TOO_FEW",severity="warning"}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: A rebuild, move or check makes no progress, or the trash is behind
          description: '{{ $labels.code }} has been raised for 30 minutes. Redundancy may stay reduced until the cause is removed.'
          remedy: >-
            `ashlar status` shows the cause, such as no eligible disk or host, a full or offline disk, an incomplete
            upgrade, metadata that a check cannot read, or placement groups that violate the placement rules. Moves
            that you have paused do not cause this alert. TRASH_BEHIND costs only space: see
            docs/reference/health-codes.md#trash_behind.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarrepairstalled
      - alert: AshlarDiskAttention
        expr: max without (instance) (ashlar_health{code=~"DISK_REPLACE|DISK_SMART|DISK_LOST_DATA|DISK_SET_BACK|DEVICE_REFUSED|DISKS_SHARE_DRIVE",severity!=""}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }}: {{ $labels.code }}'
          description: A drive needs attention. If it lost data or was set back, redundancy is reduced until the rebuild ends.
          remedy: >-
            A drive is ready to be replaced, reports a SMART problem, has lost acknowledged writes, or was set back
            to an earlier state. The alert also fires if the daemon cannot use a configured drive, or if disks share
            one. `ashlar status` shows the cause. Pull a disk only when the status says that it is safe to pull. See
            docs/tasks/disks.md#replace-a-failed-disk.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlardiskattention
      - alert: AshlarDiskFaulty
        expr: max without (instance, severity) (ashlar_health{code=~"DISK_FAILED|DISK_OVERWRITTEN|DISK_FLAPPING|DISK_SLOW|DISK_CORRUPTING|DISK_BAD_SECTORS",severity!=""}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }}: {{ $labels.code }}'
          description: A disk has failed, is slow or has errors. Its data may still be needed, so do not pull it yet.
          remedy: >-
            `ashlar status` shows the fault and the next step. See docs/tasks/disks.md#replace-or-keep-a-faulty-disk.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlardiskfaulty
      - alert: AshlarScrapeFailing
        expr: up{job=~".*ashlar.*"} == 0 or (up == 0 and on (job, instance) last_over_time(ashlar_build_info[1d]))
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} cannot be scraped'
          description: The metrics of a daemon, gateway or placement member are missing, so the alerts that use them are silent.
          remedy: >-
            The targets page of Prometheus shows the error. Unless the name of the Prometheus job contains "ashlar",
            this alert ends a day after the last successful scrape, even if the scrapes still fail.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarscrapefailing
      - alert: AshlarHostAttention
        expr: max without (instance) (ashlar_health{code=~"HOST_DOWN|HOST_OUT|ZONE_DOWN|LINK_DOWN|HOST_SLOW|CLOCK_SKEW|PARTITION_SUSPECTED|HOSTS_SHARE_MACHINE",severity!=""}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }}: {{ $labels.code }}'
          description: A host has been offline or slow, or its clock wrong, for 30 minutes.
          remedy: >-
            The alert fires even for a host in maintenance. It also fires if a network link to a host is down, or if
            hosts share a machine whose loss can stop the cluster. See docs/reference/health-codes.md#hosts-and-network.
            If a host is permanently lost, run `ashlar host remove HOST` once its data is rebuilt. If the status shows
            PARTITION_SUSPECTED, that rebuild waits until enough of the other offline hosts are back, or until you run
            `ashlar host declare-lost HOST`.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarhostattention
      - alert: AshlarCertificateAttention
        expr: max without (instance, subject) (ashlar_health{code=~"CERTIFICATE_ENDS|AUTHORITY_ENDS",severity!=""}) > 0
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}: a certificate was not renewed in time, or the CA expires within a year'
          description: Once a service's certificate expires, the other services reject that service.
          remedy: >-
            Run `ashlar cert renew --role ROLE` on the server that CERTIFICATE_ENDS names, with the role that
            `ashlar status` shows. The command renews the certificate, or prints why it cannot. It also renews an
            expired one, or prints the commands that replace it. You need a new CA if the status shows
            AUTHORITY_ENDS, or if all placement members have lost the CA's key: see
            docs/tasks/security.md#lost-or-leaked-keys.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarcertificateattention
      - alert: AshlarGatewayAttention
        expr: max without (instance) (ashlar_health{code=~"KEYRING_MISMATCH|SECRET_FILE_PROBLEM|KEYS_NOT_ON_DISKS|KEYRINGS_DIFFER|ROOT_KEYS_DIFFER|HTTPS_CERTIFICATE_ENDS|SPLIT_STALLED|JOB_FAILING|PROVISION_FAILED",severity!=""}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: >-
            The keyring, root key or HTTPS certificate of a gateway needs attention, a gateway cannot complete the split
            or move of a bucket partition or another background job, or a container has not applied the provision file.
          remedy: >-
            `ashlar status` shows the cause. See docs/reference/health-codes.md#keys-and-backups,
            docs/reference/health-codes.md#split_stalled, docs/reference/health-codes.md#job_failing and
            docs/reference/health-codes.md#provision_failed.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlargatewayattention
      - alert: AshlarSiteNotServing
        expr: max without (instance) (ashlar_health{code=~"SITE_NO_PRIMARY|SITE_NOT_JOINED",severity!=""}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.code }}: the pair of sites might not be serving its clients'
          description: >-
            With SITE_NO_PRIMARY, the standby cannot reach the primary, or the primary rejects writes after a restore.
            With SITE_NOT_JOINED, a new cluster has replaced one site, and serves clients without the pair's data.
          remedy: >-
            Run `ashlar site status` at both sites. See docs/tasks/standby.md.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarsitenotserving
      - alert: AshlarSiteAttention
        expr: max without (instance) (ashlar_health{code=~"SITE_BEHIND|SITE_NOT_READY|SITE_CONFLICTS",severity!=""}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}: the pair of sites needs attention'
          description: The standby site is more than five minutes behind or is not ready for a promotion, or both sites have accepted changes that conflict.
          remedy: >-
            `ashlar site status` shows the cause, and the time up to which the standby has all changes. SITE_BEHIND also
            appears if the standby is UNAVAILABLE, is full or has lost data. See docs/tasks/standby.md.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarsiteattention
      - alert: AshlarTargetBehind
        expr: max without (instance) (ashlar_health{code=~"EVENT_QUEUE_FULL|EVENTS_BEHIND|REPLICATION_BEHIND",severity!=""}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}: a target of events or of bucket replication does not keep up'
          description: Events or versions wait to be sent. With EVENT_QUEUE_FULL, changes of the affected buckets get 503.
          remedy: >-
            `ashlar status` names the target. See docs/tasks/events.md#failures and docs/tasks/replication.md#monitor.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlartargetbehind
      - alert: AshlarBackupOld
        expr: max without (instance) (ashlar_health{code="BACKUP_OLD",severity!=""}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: The newest metadata backup is too old
          description: The daily backup fails, or no server runs it.
          remedy: >-
            The last successful backup is older than the `--warn-after` with which it was made (50 hours by default), or
            the cluster has run for 50 hours without any backup. `journalctl -u ashlar-backup` on the placement members
            shows why. See docs/tasks/backup.md.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarbackupold
      - alert: AshlarAlertFailed
        expr: max without (instance) (ashlar_health{code="ALERT_FAILED",severity!=""}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: Ashlar cannot deliver its own alerts
          description: A mail server, a webhook or the URL of the ping rejects requests, or does not respond.
          remedy: >-
            `ashlar alert status` shows the cause. See docs/tasks/alerts.md.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlaralertfailed
      - alert: AshlarJournalBehind
        expr: max without (instance) (ashlar_health{code="JOURNAL_BEHIND",severity!=""}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The metadata journal on the data disks is behind
          description: A recovery from the data disks would lack the latest changes.
          remedy: >-
            Bring failed disks and hosts back. If the data disks are full, free some space on them. See
            docs/reference/health-codes.md#journal_behind.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarjournalbehind
      - alert: AshlarScrubOverdue
        expr: max without (instance) (ashlar_health{code="SCRUB_OVERDUE",severity!=""}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }} is overdue for a scrub'
          description: Damage on this disk would be found only when the data is read.
          remedy: >-
            The scrub is paused, the disk is slow or busy, or `scrub-bytes-per-second` in daemon.toml is too low for the
            disk's size. End a pause with `ashlar scrub resume`. Otherwise read `journalctl -u ashlar-daemon` on the
            disk's host, and raise that limit if it is too low.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarscruboverdue
      - alert: AshlarQuorumAttention
        expr: max without (instance) (ashlar_health{code=~"QUORUM_DEGRADED|QUORUM_NEARFULL",severity!=""}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.code }}{{ with $labels.subject }}: {{ . }}{{ end }}'
          description: >-
            The placement quorum works, but a member is offline or does not vote yet, or a member's database has
            exceeded half of its size limit.
          remedy: >-
            Start an offline member, or replace it: see docs/tasks/placement.md#replace-a-member. For QUORUM_NEARFULL,
            read `journalctl -u ashlar-placement` on the member to find out why its database was not compacted
            automatically.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarquorumattention
      - alert: AshlarServiceTooOld
        expr: max without (instance) (ashlar_health{code="SERVICE_TOO_OLD",severity!=""}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.subject }} runs a release that is too old for the cluster'
          description: A host or gateway is rejected, a gateway fails requests, or a placement member takes part in elections but cannot lead.
          remedy: >-
            The cluster uses a feature that this service's release does not support. Install the newer release on that
            server, and restart the service. See docs/reference/upgrade.md.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarservicetooold
      - alert: AshlarVersionsMixed
        expr: count without (instance, service, version, revision, go) (count without (instance, service, go) (ashlar_build_info)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} builds have run side by side for a day'
          description: An upgrade is incomplete.
          remedy: >-
            The builds work together, but some new features wait until all services are upgraded. `ashlar status` lists
            the versions.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarversionsmixed
      - alert: AshlarReplicationBehind
        expr: max without (instance) (ashlar_replication_lag_seconds) > 3600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.bucket }} is over an hour behind at {{ $labels.destination }}'
          description: The oldest change that has not reached that destination is more than an hour old.
          remedy: >-
            `ashlar replication status BUCKET` shows whether the destination is offline, rejects versions, or is slow.
            See docs/tasks/replication.md#monitor.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarreplicationbehind
      - alert: AshlarReplicationStopped
        expr: ashlar_replication_away == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'A gateway cannot replicate {{ $labels.bucket }} to {{ $labels.destination }}'
          description: >-
            The destination is offline or missing, or the configuration of the gateway in the alert's instance label
            lacks the target or does not allow the destination.
          remedy: >-
            `ashlar replication status BUCKET` gives the reason. If the target is not declared, give that gateway the
            same `[[replication]]` sections in gateway.toml as the other gateways, and restart it.
          runbook_url: file:///usr/share/doc/ashlar/docs/reference/alerts.md#ashlarreplicationstopped
