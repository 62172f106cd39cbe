package main

// The leader of the placement quorum exports the metrics of the cluster. The leader changes, so queries
// for them leave out the label instance. Gateways export some of the same metrics.
var boards = []board{
	{name: "cluster", title: "Ashlar / Cluster", panels: []panel{
		{title: "Health status", kind: "stat", width: 6, name: true, queries: []string{`max without (instance) (ashlar_verdict) == 1`, `{{verdict}}`}},
		{title: "Further disk failures tolerated", kind: "stat", width: 6, left: true, queries: []string{
			`min without (instance, class, domain) (ashlar_class_survives{domain="disk"})`, `disks`}},
		{title: "Further host failures tolerated", kind: "stat", width: 6, left: true, queries: []string{`min without (instance) (ashlar_survives_hosts)`, `hosts`}},
		{title: "Used", kind: "stat", width: 6, unit: "percentunit", queries: []string{
			`max without (instance) (ashlar_stored_bytes) / max without (instance) (ashlar_usable_bytes)`, `used`}},
		{title: "Active health codes", kind: "table", width: 12, queries: []string{`max without (instance) (ashlar_health{severity!=""})`, ``}},
		{title: "Faulty and offline disks", kind: "table", width: 12, queries: []string{`max without (instance) (ashlar_disk_condition{state!="healthy"})`, ``}},
		{title: "Placement groups by spare pieces", width: 12, queries: []string{`max without (instance) (ashlar_redundancy_groups)`, `{{left}} left`}},
		{title: "Repair queue", width: 12, queries: []string{
			`max without (instance) (ashlar_repair_pieces)`, `pieces`, `max without (instance) (ashlar_unreadable_stripes)`, `unreadable stripes`}},
		{title: "Capacity", unit: "bytes", queries: []string{`max without (instance) (ashlar_stored_bytes)`, `stored`,
			`max without (instance) (ashlar_usable_bytes)`, `usable`, `max without (instance) (ashlar_writable_bytes)`, `writable now`}},
		{title: "Left to rebuild or move", unit: "bytes", queries: []string{`max without (instance) (ashlar_moves_left_bytes)`, `left`}},
		{title: "Rebuild and move rate", unit: "Bps", queries: []string{`max without (instance) (ashlar_moves_rate_bytes)`, `moved`}},
		{title: "Hosts and disks in service", queries: []string{`sum(max without (instance) (ashlar_host_up))`, `hosts`, `sum(max without (instance) (ashlar_disk_up))`, `disks`}},
		{title: "Age of the oldest unverified byte", unit: "s", queries: []string{`max without (instance) (ashlar_scrub_oldest_seconds)`, `age`}},
		{title: "Metadata shards", queries: []string{`max without (instance) (ashlar_metadata_shards)`, `{{state}}`}},
		{title: "Placement leader", queries: []string{`ashlar_placement_leads`, `{{member}}`}},
		{title: "Stores of the quorum", unit: "percentunit", queries: []string{`ashlar_placement_store_bytes / ashlar_placement_store_max_bytes`, `{{member}}`}},
		{title: "Builds", kind: "table", queries: []string{`count by (service, version, revision) (ashlar_build_info)`, ``}},
	}},
	{name: "host", title: "Ashlar / Host", variables: [][2]string{{"host", "ashlar_state_dir_size_bytes"}}, panels: []panel{
		{title: "Uploads and downloads in flight", queries: []string{
			`ashlar_uploads_under_way{host=~"$host"}`, `{{host}} uploads`, `ashlar_reads_under_way{host=~"$host"}`, `{{host}} reads`}},
		{title: "Read from disks", unit: "Bps", queries: []string{`sum by (host) (rate(ashlar_disk_io_bytes_total{host=~"$host",op="read"}[$__rate_interval]))`, `{{host}}`}},
		{title: "Written to disks", unit: "Bps", queries: []string{`sum by (host) (rate(ashlar_disk_io_bytes_total{host=~"$host",op="write"}[$__rate_interval]))`, `{{host}}`}},
		{title: "Unhealthy disks", queries: []string{`sum by (host, state) (ashlar_disk_state{host=~"$host",state!="good"}) > 0`, `{{host}} {{state}}`}},
		{title: "Failed reads, writes and flushes", queries: []string{`sum by (host, op) (increase(ashlar_disk_io_errors_total{host=~"$host"}[1h])) > 0`, `{{host}} {{op}}`}},
		{title: "Disks in use", unit: "percentunit", queries: []string{
			`sum by (host) (ashlar_disk_used_bytes{host=~"$host"}) / sum by (host) (ashlar_disk_capacity_bytes{host=~"$host"})`, `{{host}}`}},
		{title: "Repair queue", queries: []string{`ashlar_repair_queue_pieces{host=~"$host"}`, `{{host}}`}},
		{title: "Pieces rebuilt per second", queries: []string{`rate(ashlar_repair_repaired_pieces_total{host=~"$host"}[$__rate_interval])`, `{{host}}`,
			`rate(ashlar_repair_failures_total{host=~"$host"}[$__rate_interval])`, `{{host}} failed attempts`}},
		{title: "Data moved", unit: "Bps", queries: []string{`rate(ashlar_moved_bytes_total{host=~"$host"}[$__rate_interval])`, `{{host}}`}},
		{title: "Data left to move", unit: "bytes", queries: []string{`ashlar_moves_known_left_bytes{host=~"$host"}`, `{{host}}`}},
		{title: "State directory, free", unit: "bytes", queries: []string{`ashlar_state_dir_free_bytes{host=~"$host"}`, `{{host}}`,
			`ashlar_state_dir_reserve_bytes{host=~"$host"}`, `{{host}}: no new metadata below`}},
		{title: "Metadata shards led", queries: []string{`ashlar_metadata_shards_led{host=~"$host"}`, `{{host}}`}},
	}},
	{name: "disk", title: "Ashlar / Disk", variables: [][2]string{{"host", "ashlar_disk_capacity_bytes"}, {"disk", `ashlar_disk_capacity_bytes{host=~"$host"}`}}, panels: []panel{
		{title: "Devices", kind: "table", width: 12, queries: []string{`ashlar_disk_info{disk=~"$disk"}`, ``}},
		{title: "State", kind: "state-timeline", width: 12, queries: []string{`ashlar_disk_state{disk=~"$disk",state!="good"} == 1`, `{{disk}} {{state}}`}},
		{title: "Read latency, p99", unit: "s", queries: []string{
			`histogram_quantile(0.99, sum by (disk, le) (rate(ashlar_disk_io_seconds_bucket{disk=~"$disk",op="read"}[$__rate_interval])))`, `{{disk}}`}},
		{title: "Write latency, p99", unit: "s", queries: []string{
			`histogram_quantile(0.99, sum by (disk, le) (rate(ashlar_disk_io_seconds_bucket{disk=~"$disk",op="write"}[$__rate_interval])))`, `{{disk}}`}},
		{title: "Flush latency, p99", unit: "s", queries: []string{
			`histogram_quantile(0.99, sum by (disk, le) (rate(ashlar_disk_io_seconds_bucket{disk=~"$disk",op="flush"}[$__rate_interval])))`, `{{disk}}`}},
		{title: "Reads and writes per second", unit: "iops", queries: []string{`rate(ashlar_disk_io_seconds_count{disk=~"$disk",op!="flush"}[$__rate_interval])`, `{{disk}} {{op}}`}},
		{title: "Bytes", unit: "Bps", queries: []string{`rate(ashlar_disk_io_bytes_total{disk=~"$disk"}[$__rate_interval])`, `{{disk}} {{op}}`}},
		{title: "Errors per hour", queries: []string{`increase(ashlar_disk_io_errors_total{disk=~"$disk"}[1h]) > 0`, `{{disk}} {{op}}`,
			`increase(ashlar_disk_corrupt_records_total{disk=~"$disk"}[1h]) > 0`, `{{disk}} corrupt records`, `ashlar_disk_lost_records{disk=~"$disk"} > 0`, `{{disk}} lost records`}},
		{title: "In use", unit: "percentunit", queries: []string{`ashlar_disk_used_bytes{disk=~"$disk"} / ashlar_disk_capacity_bytes{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Free space", unit: "bytes", queries: []string{`ashlar_disk_writable_bytes{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Misplaced data", unit: "bytes", queries: []string{`ashlar_disk_displaced_bytes{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Age of the oldest unverified byte", unit: "s", queries: []string{`ashlar_disk_scrub_oldest_seconds{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Last full scrub", unit: "s", queries: []string{`ashlar_disk_scrub_last_seconds{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Damaged pieces found by the scrub", queries: []string{`ashlar_disk_scrub_bad_pieces{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Bad sectors", queries: []string{`ashlar_disk_bad_sectors{disk=~"$disk"} > 0`, `{{disk}} {{kind}}`}},
		{title: "Temperature", unit: "celsius", queries: []string{`ashlar_disk_temperature_celsius{disk=~"$disk"}`, `{{disk}}`}},
		{title: "Wear", unit: "percentunit", queries: []string{`ashlar_disk_wear_ratio{disk=~"$disk"}`, `{{disk}}`}},
	}},
	{name: "s3", title: "Ashlar / S3", variables: [][2]string{{"operation", "ashlar_s3_requests_total"}}, panels: []panel{
		{title: "Requests per second", unit: "reqps", width: 12, queries: []string{`sum by (operation) (rate(ashlar_s3_requests_total{operation=~"$operation"}[$__rate_interval]))`, `{{operation}}`}},
		{title: "Requests that failed, by code", unit: "reqps", width: 12, queries: []string{
			`sum by (code) (rate(ashlar_s3_requests_total{operation=~"$operation",code!="OK"}[$__rate_interval])) > 0`, `{{code}}`}},
		{title: "Request latency, median", unit: "s", width: 12, queries: []string{
			`histogram_quantile(0.5, sum by (operation, le) (rate(ashlar_s3_request_seconds_bucket{operation=~"$operation"}[$__rate_interval])))`, `{{operation}}`}},
		{title: "Request latency, p99", unit: "s", width: 12, queries: []string{
			`histogram_quantile(0.99, sum by (operation, le) (rate(ashlar_s3_request_seconds_bucket{operation=~"$operation"}[$__rate_interval])))`, `{{operation}}`}},
		{title: "Requests by gateway", unit: "reqps", queries: []string{`sum by (instance) (rate(ashlar_s3_requests_total{operation=~"$operation"}[$__rate_interval]))`, `{{instance}}`}},
		{title: "Lifecycle: versions expired, uploads aborted", queries: []string{
			`sum(rate(ashlar_lifecycle_expired_total[$__rate_interval]))`, `versions`, `sum(rate(ashlar_lifecycle_aborted_total[$__rate_interval]))`, `uploads`}},
		{title: "Lifecycle delay", unit: "s", queries: []string{`max(ashlar_lifecycle_behind_seconds)`, `late`}},
		{title: "Queued events", queries: []string{`max by (target) (ashlar_notify_pending)`, `{{target}}`}},
		{title: "Events per second", queries: []string{`sum by (target) (rate(ashlar_notify_sent_total[$__rate_interval]))`, `{{target}} sent`,
			`sum by (target) (rate(ashlar_notify_failed_total[$__rate_interval]))`, `{{target}} failed attempts`}},
		{title: "Lost per day", queries: []string{`max by (target) (increase(ashlar_notify_lost_total[1d]))`, `events to {{target}}`,
			`sum(increase(ashlar_access_log_lost_total[1d]))`, `access log records`}},
	}},
}
