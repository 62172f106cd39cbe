package placement

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	"ashlar/internal/lateaddr"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/systemd/metrics"
)

// The metrics that every member exports about itself.
var (
	leadsDesc     = metrics.Gauge("ashlar_placement_leads", "1 on the member that leads the quorum, else 0.", "member")
	hasLeaderDesc = metrics.Gauge("ashlar_placement_has_leader", "1 while the member follows a leader, or leads, else 0.", "member")
	epochDesc     = metrics.Gauge("ashlar_placement_epoch", "Version of the cluster's map that the member holds.", "member")
	storeDesc     = metrics.Gauge("ashlar_placement_store_bytes", "Size of the member's store.", "member")
	storeMaxDesc  = metrics.Gauge("ashlar_placement_store_max_bytes", "Size at which the store rejects writes.", "member")
)

// The metrics that the leader exports about the cluster. They are what `ashlar status` prints.
var (
	statusDesc     = metrics.Gauge("ashlar_verdict", "1 for the current health status, 0 for the others.", "verdict")
	healthDesc     = metrics.Gauge("ashlar_health", "1 for each health code that is raised, with the disk, host, zone or member that it is about.", "code", "severity", "subject")
	survivesDesc   = metrics.Gauge("ashlar_survives_disks", "How many more disks can be lost, any of them, before a stripe has too few pieces; -1 if something is not readable now.")
	intactDesc     = metrics.Gauge("ashlar_survives_disks_whole", "What ashlar_survives_disks is when nothing is missing.")
	hostsDesc      = metrics.Gauge("ashlar_survives_hosts", "How many more hosts can be lost, any of them, with everything readable; -1 if something is not readable now.")
	zonesDesc      = metrics.Gauge("ashlar_survives_zones", "How many more zones can be lost, any of them, with everything readable; -1 if something is not readable now.")
	groupsDesc     = metrics.Gauge("ashlar_redundancy_groups", "Placement groups by the number of further pieces that their stripes can lose. The label `left` is -1 for unreadable groups.", "left")
	unreadableDesc = metrics.Gauge("ashlar_unreadable_stripes", "Stripes with fewer good pieces than they need.")
	repairDesc     = metrics.Gauge("ashlar_repair_pieces", "Pieces waiting to be rebuilt.")
	shardsDesc     = metrics.Gauge("ashlar_metadata_shards", "Metadata shards by state: `whole`, `at_edge` (no further host failure is tolerated) or `unavailable`.", "state")
	hostDesc       = metrics.Gauge("ashlar_host_up", "1 while the host sends heartbeats, else 0.", "host", "zone", "rack")
	diskDesc       = metrics.Gauge("ashlar_disk_up", "1 while the disk is in service and its host is online, else 0.", "disk", "host", "zone")
	conditionDesc  = metrics.Gauge("ashlar_disk_condition", "1 for the state that the disk is in. The other states have no series.", "disk", "host", "zone", "state")
	failingDesc    = metrics.Gauge("ashlar_disk_failing", "1 while the disk should be emptied and replaced, else 0.", "disk", "host", "zone")
	faultsDesc     = metrics.Gauge("ashlar_disk_faults", "Errors since `ashlar disk clear`, by kind: `read`, `write`, `checksum`, `bad_blocks` or `outages`. A kind without errors has no series.", "disk", "host", "zone", "kind")
	movesDesc      = metrics.Gauge("ashlar_moves_left_bytes", "Estimated bytes left to rebuild or move.")
	movesRateDesc  = metrics.Gauge("ashlar_moves_rate_bytes", "Bytes rebuilt or moved per second over the last minutes.")
	storedDesc     = metrics.Gauge("ashlar_stored_bytes", "User bytes stored, estimated from what the disks hold.")
	usableDesc     = metrics.Gauge("ashlar_usable_bytes", "Usable capacity, in user bytes.")
	writableDesc   = metrics.Gauge("ashlar_writable_bytes", "User bytes that can be written before the cluster is full.")
	againDesc      = metrics.Gauge("ashlar_reclaimable_bytes", "User bytes that compaction will free.")
	scrubDesc      = metrics.Gauge("ashlar_scrub_oldest_seconds", "Age of the oldest byte that no scrub has verified since it was stored.")
)

// The metrics that the leader exports about each storage class.
var (
	classStoredDesc   = metrics.Gauge("ashlar_class_stored_bytes", "User bytes of a storage class by erasure code, as of the last complete data check.", "class", "code")
	classUsableDesc   = metrics.Gauge("ashlar_class_usable_bytes", "Usable capacity of the disks of a storage class, in user bytes.", "class")
	classWritableDesc = metrics.Gauge("ashlar_class_writable_bytes", "User bytes that can be written before a storage class is full.", "class")
	classFullDesc     = metrics.Gauge("ashlar_class_used_ratio", "How full a storage class is, from 0 to 1. If its small objects have disks of their own, the fuller part counts.", "class")
	classRawDesc      = metrics.Gauge("ashlar_class_raw_bytes", "Raw bytes of the disks of a storage class, by state: `total`, `used`, or `writable` with full redundancy.", "class", "state")
	classSurvivesDesc = metrics.Gauge("ashlar_class_survives", "How many more disks, hosts or zones can be lost with a storage class readable; -1 if something is not readable now.", "class", "domain")
	classDisksDesc    = metrics.Gauge("ashlar_class_survives_disks", "What ashlar_survives_disks is for one storage class.", "class")
	classIntactDesc   = metrics.Gauge("ashlar_class_survives_disks_whole", "What ashlar_class_survives_disks is when nothing is missing.", "class")
)

// Collector exports the member's metrics and, if it leads, those of the cluster.
func (m *Member) Collector() prometheus.Collector { return collector{m} }

type collector struct{ m *Member }

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	metrics.Describe(ch, leadsDesc, hasLeaderDesc, epochDesc, storeDesc, storeMaxDesc, statusDesc, healthDesc, survivesDesc, intactDesc,
		hostsDesc, zonesDesc, groupsDesc, unreadableDesc, repairDesc, shardsDesc, hostDesc, diskDesc, conditionDesc, failingDesc, faultsDesc, movesDesc, movesRateDesc,
		storedDesc, usableDesc, writableDesc, againDesc, scrubDesc, classStoredDesc, classUsableDesc, classWritableDesc, classSurvivesDesc,
		classFullDesc, classRawDesc, classDisksDesc, classIntactDesc)
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	name := c.m.cfg.Name
	leadsDesc.SendIf(ch, c.m.Leads(), name)
	hasLeaderDesc.SendIf(ch, c.m.Leader() != "", name)
	if t := c.m.Map(); t != nil {
		epochDesc.Send(ch, float64(t.Epoch), name)
	}
	if c.m.engine() != nil {
		file, _ := c.m.store()
		storeDesc.Send(ch, float64(file), name)
		storeMaxDesc.Send(ch, float64(c.m.cfg.storeBytesMax()), name)
	}
	if sched := c.m.sched.Load(); sched != nil {
		if v, err := sched.judge(); err == nil {
			collect(ch, v.m, v.facts, &v.status)
		}
	}
}

// collect exports the metrics of the cluster's health status.
func collect(ch chan<- prometheus.Metric, m *topology.Map, f health.Facts, st *health.Status) {
	for _, v := range []health.Verdict{health.Healthy, health.Repairing, health.IsNearFull, health.Degraded, health.IsFull, health.AtRisk, health.Unavailable} {
		statusDesc.SendIf(ch, st.Verdict == v, string(v))
	}
	raised := map[[3]string]bool{} // a host may have several devices that it rejects
	for _, c := range st.Codes {
		if l := [3]string{c.Code, string(c.Severity()), c.Subject}; !raised[l] {
			raised[l] = true
			healthDesc.Send(ch, 1, l[:]...)
		}
	}
	if st.GroupsByLosses != nil { // else the tolerance is unknown
		redundancy(ch, m, st)
	}
	for _, c := range st.Classes {
		collectClass(ch, c)
	}
	unreadableDesc.Send(ch, float64(st.UnreadableStripes))
	repairDesc.Send(ch, float64(st.RepairPieces))
	live := map[ashlar.DiskID]bool{}
	for i, d := range m.Disks {
		live[d.ID] = m.Live(topology.DiskNum(i))
	}
	for _, h := range health.Hosts(m, f) {
		hostDesc.SendIf(ch, h.State == topology.HostUp.String(), h.Name, h.Zone, h.Rack)
		collectDisks(ch, h, live)
	}
	var left, rate uint64
	if p := st.Moves; p != nil {
		left, rate = p.BytesLeft, p.BytesPerSecond
	}
	movesDesc.Send(ch, float64(left))
	movesRateDesc.Send(ch, float64(rate))
	storedDesc.Send(ch, float64(st.Capacity.StoredBytes))
	usableDesc.Send(ch, float64(st.Capacity.UsableBytes))
	if r := st.Room; r != nil {
		writableDesc.Send(ch, float64(r.WritableBytes))
		againDesc.Send(ch, float64(r.ReclaimableBytes))
	}
	if s := st.Scrub; s != nil {
		scrubDesc.Send(ch, float64(s.OldestSeconds))
	}
}

// collectDisks exports the disks of a host. Of several with one name it takes the newest, because a repeated
// series would fail the scrape.
func collectDisks(ch chan<- prometheus.Metric, h health.Host, live map[ashlar.DiskID]bool) {
	for i, d := range h.Disks {
		if i+1 < len(h.Disks) && h.Disks[i+1].Name == d.Name {
			continue
		}
		diskDesc.SendIf(ch, live[d.ID], d.Name, h.Name, h.Zone)
		conditionDesc.Send(ch, 1, d.Name, h.Name, h.Zone, d.State)
		failingDesc.SendIf(ch, d.Failing, d.Name, h.Name, h.Zone)
		e := d.Errors
		for kind, n := range map[string]uint64{"read": e.Read, "write": e.Write, "checksum": e.Checksum, "bad_blocks": e.BadBlocks, "outages": e.Outages} {
			if n > 0 {
				faultsDesc.Send(ch, float64(n), d.Name, h.Name, h.Zone, kind)
			}
		}
	}
}

func collectClass(ch chan<- prometheus.Metric, c health.ClassStatus) {
	for _, code := range c.Codes {
		if !c.Counted.IsZero() {
			classStoredDesc.Send(ch, float64(code.Bytes), c.Name, code.Code.String())
		}
	}
	classUsableDesc.Send(ch, float64(c.UsableBytes), c.Name)
	if c.Room != nil {
		classWritableDesc.Send(ch, float64(c.Room.WritableBytes), c.Name)
		classRawDesc.Send(ch, float64(c.Room.RawBytes), c.Name, "writable")
		percent := c.Room.UsedPercent
		if c.SmallRoom != nil {
			percent = max(percent, c.SmallRoom.UsedPercent)
		}
		classFullDesc.Send(ch, float64(percent)/100, c.Name)
	}
	classRawDesc.Send(ch, float64(c.Capacity.RawBytes), c.Name, "total")
	classRawDesc.Send(ch, float64(c.Capacity.UsedBytes), c.Name, "used")
	classSurvivesDesc.Send(ch, float64(c.Reads.Disks), c.Name, "disk")
	classSurvivesDesc.Send(ch, float64(c.Reads.Hosts), c.Name, "host")
	classSurvivesDesc.Send(ch, float64(c.Reads.Zones), c.Name, "zone")
}

// redundancy exports how many failures the cluster still tolerates.
func redundancy(ch chan<- prometheus.Metric, m *topology.Map, st *health.Status) {
	survivesDesc.Send(ch, float64(st.PiecesSurviveDisks))
	hostsDesc.Send(ch, float64(st.Reads.Hosts))
	zonesDesc.Send(ch, float64(st.Reads.Zones))
	intact, leftMax := ashlar.PiecesMax, 0
	for t := range m.TableCount() {
		parity := leastParity(m.Table(t))
		intact, leftMax = min(intact, parity), max(leftMax, parity)
	}
	for _, c := range st.Classes {
		large, small := m.Table(int(c.Table)), m.Table(int(c.SmallTable))
		classDisksDesc.Send(ch, float64(c.PiecesSurviveDisks), c.Name)
		whole := min(leastParity(large), leastParity(small))
		if c.WholeSurvivesDrives != nil {
			whole = min(whole, *c.WholeSurvivesDrives)
		}
		classIntactDesc.Send(ch, float64(whole), c.Name)
		intact = min(intact, whole)
	}
	intactDesc.Send(ch, float64(intact))
	for left := -1; left <= leftMax; left++ {
		groupsDesc.Send(ch, float64(st.GroupsByLosses[left]), strconv.Itoa(left))
	}
	w := st.Worst
	shardsDesc.Send(ch, float64(st.Shards-w.NoMajority-w.ShardsEdge), "whole")
	shardsDesc.Send(ch, float64(w.ShardsEdge), "at_edge")
	shardsDesc.Send(ch, float64(w.NoMajority), "unavailable")
}

// leastParity returns how many pieces every stripe of a table can lose when none is missing.
func leastParity(t topology.Table) int {
	least := ashlar.PiecesMax
	for _, code := range t.Codes() {
		least = min(least, int(code.M))
	}
	return least
}

// serveMetrics listens on cfg.Metrics until the member has ended.
func (m *Member) serveMetrics() error {
	if m.cfg.Metrics == "" {
		return nil
	}
	open := func(_ context.Context, addr string) (net.Listener, error) { return listen(addr, m.cfg.SharePorts) }
	lis, err := lateaddr.Listen(m.log, open, m.cfg.Metrics)
	if err != nil {
		return ashlar.E("placement: config", "metrics", ashlar.Invalid, fmt.Errorf("metrics = %q: want a free host:port of this machine: %w", m.cfg.Metrics, err))
	}
	m.endMetrics = metrics.Serve(lis, metrics.Registry("placement", m.cfg.Version, m.Collector(), metrics.Certificate(m.cfg.identity.Ends)), m.isReady, m.log)
	return nil
}

// isReady reports whether the member takes part in the quorum, and that has a leader.
func (m *Member) isReady() bool {
	select {
	case <-m.ready:
		return m.Leader() != ""
	default:
		return false
	}
}
