package daemon

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	diskhealth "ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
	"ashlar/internal/lateaddr"
	placement "ashlar/placement/client"
	secure "ashlar/placement/wire"
	"ashlar/systemd/metrics"
)

// The metrics of each disk. One that has failed keeps its last values.
var (
	stateDesc     = metrics.Gauge("ashlar_disk_state", "1 for the state that the disk is in, 0 for the others: good, suspect (slow or failing), fenced (out of service, but readable), hung or failed.", "host", "disk", "state")
	infoDesc      = metrics.Gauge("ashlar_disk_info", "Always 1; the labels identify the device.", "host", "disk", "device", "serial")
	capacityDesc  = metrics.Gauge("ashlar_disk_capacity_bytes", "Capacity of the disk for records.", "host", "disk")
	usedDesc      = metrics.Gauge("ashlar_disk_used_bytes", "Bytes in use on the disk.", "host", "disk")
	writableDesc  = metrics.Gauge("ashlar_disk_writable_bytes", "Free bytes on the disk, including deleted data that compaction frees before writes need its space.", "host", "disk")
	displacedDesc = metrics.Gauge("ashlar_disk_displaced_bytes", "Bytes on the disk that belong on others and are not there yet.", "host", "disk")
	ioDesc        = metrics.Histogram("ashlar_disk_io_seconds", "Latency of successful reads, writes and flushes.", "host", "disk", "op")
	ioBytesDesc   = metrics.Counter("ashlar_disk_io_bytes_total", "Bytes read from and written to the disk.", "host", "disk", "op")
	seeksDesc     = metrics.Counter("ashlar_disk_seeks_total", "Reads and writes that did not begin within 128 KiB after the end of the one before.", "host", "disk")
	labelDesc     = metrics.Counter("ashlar_disk_label_reads_total", "Reads that were periodic checks of the label or of a record, not for data.", "host", "disk")
	ioErrorsDesc  = metrics.Counter("ashlar_disk_io_errors_total", "Reads, writes and flushes of the disk that failed since `ashlar disk clear`.", "host", "disk", "op")
	corruptDesc   = metrics.Counter("ashlar_disk_corrupt_records_total", "Records that failed their checksum.", "host", "disk")
	lostDesc      = metrics.Gauge("ashlar_disk_lost_records", "Records that the disk had acknowledged as flushed and did not have when it was opened.", "host", "disk")
	scrubbedDesc  = metrics.Gauge("ashlar_disk_scrub_last_seconds", "Age of the last full scrub of the disk; missing if there was none.", "host", "disk")
	oldestDesc    = metrics.Gauge("ashlar_disk_scrub_oldest_seconds", "Age of the oldest byte on the disk that no scrub has verified since it was stored.", "host", "disk")
	badDesc       = metrics.Gauge("ashlar_disk_scrub_bad_pieces", "Damaged pieces that the scrub found and that are not yet repaired.", "host", "disk")
	heatDesc      = metrics.Gauge("ashlar_disk_temperature_celsius", "Temperature that the disk reports.", "host", "disk")
	wearDesc      = metrics.Gauge("ashlar_disk_wear_ratio", "Used share of the disk's write endurance.", "host", "disk")
	sectorsDesc   = metrics.Gauge("ashlar_disk_bad_sectors", "Reallocated, pending and uncorrectable sectors.", "host", "disk", "kind")
)

// The metrics of the host.
var (
	queuedDesc     = metrics.Gauge("ashlar_repair_queue_pieces", "Pieces in the host's repair queue, plus those of a rebuild that the host has found and not queued yet.", "host")
	repairedDesc   = metrics.Counter("ashlar_repair_repaired_pieces_total", "Pieces that the host rebuilt.", "host")
	repairBadDesc  = metrics.Counter("ashlar_repair_failures_total", "Failed attempts to rebuild a piece; each is retried.", "host")
	movedDesc      = metrics.Counter("ashlar_moved_bytes_total", "Bytes of pieces that the host moved to their disks.", "host")
	movesLeftDesc  = metrics.Gauge("ashlar_moves_known_left_bytes", "Bytes on the host that are known to belong on other disks.", "host")
	stalledDesc    = metrics.Gauge("ashlar_moves_stalled", "1 while something keeps the host from moving pieces, else 0.", "host")
	uploadsDesc    = metrics.Gauge("ashlar_uploads_under_way", "Uploads in flight through the host.", "host")
	readsDesc      = metrics.Gauge("ashlar_reads_under_way", "Downloads in flight through the host.", "host")
	cachedDesc     = metrics.Counter("ashlar_read_cache_served_bytes_total", "Bytes that the host served from its read cache.", "host")
	ledDesc        = metrics.Gauge("ashlar_metadata_shards_led", "Metadata shards that the host leads.", "host")
	trashLagDesc   = metrics.Gauge("ashlar_trash_backlog_seconds", "Time since the due trash was last freed completely, of the shards that the host leads. 0 without a backlog.", "host")
	journalLagDesc = metrics.Gauge("ashlar_metadata_journal_lag_seconds", "Age of the oldest change that the journal on the data disks lacks, of the shards that the host leads.", "host")
	stateSizeDesc  = metrics.Gauge("ashlar_state_dir_size_bytes", "Size of the volume of the state directory.", "host")
	stateFreeDesc  = metrics.Gauge("ashlar_state_dir_free_bytes", "Free bytes on the volume of the state directory.", "host")
	stateLeastDesc = metrics.Gauge("ashlar_state_dir_reserve_bytes", "Free bytes below which new metadata is rejected.", "host")
)

// diskStates are the words of ashlar_disk_state. A disk hangs while an I/O does not end.
var diskStates = []string{diskhealth.Good.String(), diskhealth.Suspect.String(), diskhealth.Fenced.String(), "hung", diskhealth.Failed.String()}

// Collector returns the metrics of the host and its disks. Most come from the last heartbeat.
func (h *Host) Collector() prometheus.Collector { return collector{h} }

type collector struct{ h *Host }

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	metrics.Describe(ch, stateDesc, infoDesc, capacityDesc, usedDesc, writableDesc, displacedDesc, ioDesc, ioBytesDesc, seeksDesc, labelDesc, ioErrorsDesc, corruptDesc,
		lostDesc, scrubbedDesc, oldestDesc, badDesc, heatDesc, wearDesc, sectorsDesc, queuedDesc, repairedDesc, repairBadDesc, movedDesc,
		movesLeftDesc, stalledDesc, uploadsDesc, readsDesc, cachedDesc, ledDesc, journalLagDesc, trashLagDesc, stateSizeDesc, stateFreeDesc, stateLeastDesc)
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	h, name := c.h, c.h.cfg.Name
	told := h.told.Load()
	if told == nil {
		return // the host has sent no heartbeat yet
	}
	now := time.Now()
	newest := h.disks.newestOfEachName()
	for i := range told.Disks {
		if newest[told.Disks[i].ID] != nil || h.machine.Disks != nil {
			collectDisk(ch, name, &told.Disks[i], now)
		}
	}
	for _, s := range newest {
		s.collect(ch, name)
	}
	ledDesc.Send(ch, float64(len(told.Shards)), name)
	var lag time.Duration
	for _, s := range told.Shards {
		lag = max(lag, s.Journal.Lag)
	}
	journalLagDesc.Send(ch, lag.Seconds(), name)
	trashLagDesc.Send(ch, told.Trash.For.Seconds(), name)
	queuedDesc.Send(ch, float64(told.RepairPieces), name)
	movedDesc.Send(ch, float64(told.Moves.Done), name)
	movesLeftDesc.Send(ch, float64(told.Moves.Left), name)
	stalledDesc.SendIf(ch, told.Moves.Stalled != "", name)
	stateSizeDesc.Send(ch, float64(told.StateDir.Size), name)
	stateFreeDesc.Send(ch, float64(told.StateDir.Free), name)
	stateLeastDesc.Send(ch, float64(told.StateDir.Reserve), name)
	if q := h.repairs.Load(); q != nil {
		st := q.Stats()
		repairedDesc.Send(ch, float64(st.Repaired), name)
		repairBadDesc.Send(ch, float64(st.Failed), name)
	}
	if coord := h.serving.Load(); coord != nil {
		uploads, reads := coord.UnderWay()
		uploadsDesc.Send(ch, float64(uploads), name)
		readsDesc.Send(ch, float64(reads), name)
		cachedDesc.Send(ch, float64(coord.ServedFromCache()), name)
	}
}

// newestOfEachName returns the slots by disk id, without disks that were replaced. A replacement has
// the name of the old disk, and two series with the same labels fail the whole scrape.
func (d *disks) newestOfEachName() map[ashlar.DiskID]*slot {
	labels, slots := map[string]label.Label{}, map[ashlar.DiskID]*slot{}
	for _, s := range d.all() {
		s.mu.Lock()
		l, name, opened := s.label, cmp.Or(s.label.Name, s.name), s.opened != nil || s.rebuilt != ""
		s.mu.Unlock()
		if opened && !l.Claimed.Before(labels[name].Claimed) {
			delete(slots, labels[name].Disk)
			labels[name], slots[l.Disk] = l, s
		}
	}
	return slots
}

// collectDisk sends the metrics that come from a disk's entry in the heartbeat.
func collectDisk(ch chan<- prometheus.Metric, host string, d *placement.Disk, now time.Time) {
	capacityDesc.Send(ch, float64(d.CapacityBytes), host, d.Name)
	usedDesc.Send(ch, float64(d.UsedBytes), host, d.Name)
	writableDesc.Send(ch, float64(uint64(d.Room.Segments)*d.Room.SegmentBytes), host, d.Name)
	displacedDesc.Send(ch, float64(d.Displaced.Bytes), host, d.Name)
	corruptDesc.Send(ch, float64(d.CorruptRecords), host, d.Name)
	lostDesc.Send(ch, float64(d.LostRecords), host, d.Name)
	if s := d.Scrub; s.Period > 0 {
		if !s.Last.IsZero() {
			scrubbedDesc.Send(ch, now.Sub(s.Last).Seconds(), host, d.Name)
		}
		oldestDesc.Send(ch, now.Sub(s.Oldest).Seconds(), host, d.Name)
		badDesc.Send(ch, float64(s.Waiting), host, d.Name)
	}
	if s := d.Smart; s.Known {
		for _, v := range []struct {
			of     *metrics.Family
			value  int64
			unit   float64
			labels []string
		}{
			{heatDesc, s.Temperature, 1, nil}, {wearDesc, s.Wear, .01, nil}, {sectorsDesc, s.Reallocated, 1, []string{"reallocated"}},
			{sectorsDesc, s.Pending, 1, []string{"pending"}}, {sectorsDesc, s.Uncorrectable, 1, []string{"uncorrectable"}},
		} {
			if v.value >= 0 { // known
				v.of.Send(ch, float64(v.value)*v.unit, append([]string{host, d.Name}, v.labels...)...)
			}
		}
	}
}

// collect sends the state and the I/O counters of the slot's disk.
func (s *slot) collect(ch chan<- prometheus.Metric, host string) {
	s.mu.Lock()
	opened, name, path, readable := s.opened, s.name, s.path, s.readableLocked()
	outage, _ := s.outageLocked()
	s.mu.Unlock()
	if opened == nil {
		return // a device that is no disk of this host
	}
	word, condition := diskhealth.Good.String(), s.faults.Condition()
	switch {
	case outage == diskstate.Hanging:
		word = "hung"
	case outage == diskstate.Failed || !readable:
		word = diskhealth.Failed.String()
	case outage != diskstate.Healthy:
		word = diskhealth.Fenced.String()
	case condition.Failing || condition.State == diskstate.Slow:
		word = diskhealth.Suspect.String()
	}
	for _, w := range diskStates {
		stateDesc.SendIf(ch, w == word, host, name, w)
	}
	infoDesc.Send(ch, 1, host, name, strings.ToValidUTF8(path, "?"), strings.ToValidUTF8(opened.Label().Serial, "?"))
	all, times := opened.IO()
	labelDesc.Send(ch, float64(opened.LabelReads()+s.sampleReads.Load()), host, name)
	seeksDesc.Send(ch, float64(all.Seeks), host, name)
	for op, t := range times {
		atMost := map[float64]uint64{}
		for bound, n := range t.AtMost {
			atMost[bound.Seconds()] = n
		}
		ioDesc.SendHistogram(ch, t.Count, t.Sum.Seconds(), atMost, host, name, op.String())
		ioErrorsDesc.Send(ch, float64(s.faults.Counts().Errors[op]), host, name, op.String())
		if op != diskhealth.Flush {
			ioBytesDesc.Send(ch, float64(all.Bytes[op]), host, name, op.String())
		}
	}
}

// serveMetrics serves the metrics on cfg.Metrics until the host stops.
func (h *Host) serveMetrics(version string, identity *secure.Identity) error {
	if h.cfg.Metrics == "" {
		return nil
	}
	lis, err := lateaddr.Listen(h.log, lateaddr.TCP, h.cfg.Metrics)
	if err != nil {
		return ashlar.E("daemon: config", "metrics", ashlar.Invalid, fmt.Errorf("metrics = %q: want a free host:port of this machine: %w", h.cfg.Metrics, err))
	}
	h.endMetrics = metrics.Serve(lis, metrics.Registry("daemon", version, h.Collector(), metrics.Certificate(identity.Ends)), h.beating, h.log)
	return nil
}
