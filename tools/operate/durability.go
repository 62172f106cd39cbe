package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/tools/durability"
	"ashlar/tools/internal/cli/ui"
)

// Stated inputs, where nothing better is known.
const (
	FailureRateStated  = 0.0135
	ZoneLossRateStated = 1e-4
	ZoneRepairStated   = 14 * 24 * time.Hour
)

const (
	// diskYearsMin must have been seen, with failuresMin failures, before they count for
	// more than the stated rate.
	diskYearsMin = 100
	failuresMin  = 3
	// repairedMin bytes tell how fast repairs are; smaller ones mostly wait.
	repairedMin = 10e9
	// piecesMin pieces tell how long those of a full disk are; fewer may be mostly the journal's.
	piecesMin = 100_000
)

// Assumed are inputs that replace the cluster's own values; zero replaces nothing.
type Assumed struct {
	FailureRate  float64       `json:"failure_rate"`
	Repair       time.Duration `json:"repair_ns"`
	ScrubAge     time.Duration `json:"scrub_age_ns"`
	ZoneLossRate float64       `json:"zone_loss_rate"`
	ZoneRepair   time.Duration `json:"zone_repair_ns"`
}

// Durable is the response to Durability: how likely objects are to be lost within a year, and what
// that was computed from. Fields are only ever added.
type Durable struct {
	Codes  []DurableCode `json:"codes"`
	Inputs []Input       `json:"inputs"`
	// Used are the numbers behind Inputs.
	Used       Assumed  `json:"used"`
	NotCovered []string `json:"not_covered"`
}

// DurableCode is the result for the objects of one code. A loss is the chance that a stripe
// is lost within a year, nines are those of the chance that it is not.
type DurableCode struct {
	Class string  `json:"class"`
	Code  string  `json:"code"`
	What  string  `json:"what"`
	Loss  float64 `json:"loss"`
	Nines float64 `json:"nines"`
	// Zones are the pieces in each zone, of the group that is worst off when one is destroyed.
	Zones     []int   `json:"pieces_by_zone"`
	ZoneLoss  float64 `json:"zone_loss"`
	ZoneNines float64 `json:"zone_nines"`
	// HostMax and RackMax are the most pieces of a stripe on one host and in one rack.
	HostMax int `json:"pieces_on_a_host"`
	RackMax int `json:"pieces_in_a_rack"`
}

// Input is one of the inputs, in words, and where it comes from.
type Input struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

func (c *Cluster) durability(ctx context.Context, args []string) (*Durable, error) {
	var a Assumed
	if len(args) > 0 {
		if err := json.Unmarshal([]byte(args[0]), &a); err != nil {
			return nil, err
		}
	}
	if err := a.check(); err != nil {
		return nil, err
	}
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	repaired, err := census.Repairs(ctx, c.Meta)
	if err != nil {
		return nil, err
	}
	return durable(c.Maps(), s, repaired, a, time.Now())
}

func (a *Assumed) check() error {
	for name, rate := range map[string]float64{"the failure rate": a.FailureRate, "the rate of lost zones": a.ZoneLossRate} {
		if !(rate >= 0 && rate < 1) {
			return fmt.Errorf("%s is %v: want a share from 0 to 1, as 0.01 for 1 %% a year", name, rate)
		}
	}
	if a.Repair < 0 || a.ScrubAge < 0 || a.ZoneRepair < 0 {
		return fmt.Errorf("times must not be negative")
	}
	return nil
}

// durable fills in what is not assumed, and computes.
func durable(m *topology.Map, s health.Status, repaired []census.Repaired, a Assumed, now time.Time) (*Durable, error) {
	d := &Durable{}
	largest := uint64(0)
	for _, disk := range m.Disks {
		largest = max(largest, disk.Bytes)
	}
	d.failures(m, &a, now)
	d.repairTime(m, s, repaired, &a, largest)
	d.scrubAge(s, &a)
	const assumed = "as given"
	source := assumed
	if a.ZoneLossRate == 0 {
		a.ZoneLossRate, source = ZoneLossRateStated, "stated: one in 10,000 years"
	}
	d.input("a given zone is destroyed", percent(a.ZoneLossRate)+" a year", source)
	source = assumed
	if a.ZoneRepair == 0 {
		a.ZoneRepair, source = ZoneRepairStated, "stated"
	}
	d.input("its pieces are elsewhere after", span(a.ZoneRepair), source)
	d.Used = a
	for _, code := range codesInUse(m) {
		disks := durability.Disks{
			FailureRate: a.FailureRate, Repair: a.Repair,
			Rotten: durability.Rotten(uint64(code.bytes)/uint64(max(code.K, 1)), largest, a.ScrubAge),
		}
		c := DurableCode{Class: code.class, Code: code.String(), What: code.what, Loss: disks.Independent(code.Code)}
		for i := range code.groups {
			c.layout(m, &code.groups[i], code.Code, disks, durability.Zones{LossRate: a.ZoneLossRate, Repair: a.ZoneRepair})
		}
		c.Nines, c.ZoneNines = durability.Nines(c.Loss), durability.Nines(c.ZoneLoss)
		if math.IsInf(c.Nines, 0) || math.IsInf(c.ZoneNines, 0) {
			return nil, fmt.Errorf("a failure rate of %v and a repair in %v leave nothing to compute", a.FailureRate, a.Repair)
		}
		d.Codes = append(d.Codes, c)
	}
	d.limits(m)
	return d, nil
}

// codeInUse is an erasure code in one table of placement groups.
type codeInUse struct {
	ashlar.Code
	class, what string
	bytes       uint32 // of a stripe
	groups      []topology.Group
}

func codesInUse(m *topology.Map) (all []codeInUse) {
	for n := range m.TableCount() {
		t := m.Table(n)
		add := func(code ashlar.Code, what string, bytes uint32) {
			if m.TableCount() > 1 {
				what = t.Class + ": " + what
			}
			all = append(all, codeInUse{code, t.Class, what, bytes, m.View(n).Groups})
		}
		if t.ForSmall {
			add(t.Small, "small objects", t.SmallMax)
		} else {
			add(t.Large, fmt.Sprintf("stripes over %d bytes", t.SmallMax), t.StripeBytes)
			add(t.Small, "shorter ones", t.SmallMax)
		}
		for _, f := range t.Former {
			add(f.Code, "stripes that are not rewritten yet", t.StripeBytes)
		}
	}
	return all
}

func (d *Durable) input(name, value, source string) {
	d.Inputs = append(d.Inputs, Input{name, value, source})
}

// failures compares what the map has seen with the stated rate.
func (d *Durable) failures(m *topology.Map, a *Assumed, now time.Time) {
	failed, years := 0, 0.0
	for i, disk := range m.Disks {
		if m.Live(topology.DiskNum(i)) {
			years += now.Sub(disk.Since).Hours() / durability.Year.Hours()
		} else if disk.State != topology.DiskUp && !disk.Drain {
			failed++
		}
	}
	source := "as given"
	if a.FailureRate == 0 {
		a.FailureRate = FailureRateStated
		source = fmt.Sprintf("stated; seen: %d failed in at least %.1f disk-years", failed, years)
		if seen := 1 - math.Exp(-float64(failed)/max(years, diskYearsMin)); years >= diskYearsMin && failed >= failuresMin && seen > a.FailureRate {
			a.FailureRate = seen
			source = fmt.Sprintf("seen: %d failed in at least %.1f disk-years; %s are stated", failed, years, percent(FailureRateStated))
		}
	}
	d.input("disks that die", percent(a.FailureRate)+" a year", source)
}

// repairTime is that of the largest disk, as if it were full.
func (d *Durable) repairTime(m *topology.Map, s health.Status, repaired []census.Repaired, a *Assumed, bytes uint64) {
	source := "as given"
	if a.Repair == 0 {
		rate, how := measuredRate(s, repaired)
		if rate == 0 || hasBothMedia(m) { // a rebuild of an SSD says nothing about a hard disk
			if computed, from := computedRate(m, meanPieceBytes(m, s.Capacity), storedCodes(s.Classes)); rate == 0 || computed < rate {
				rate, how = computed, from
			}
		}
		grace := m.Settings.DiskOutAfter()
		until := "a disk is marked out"
		if !hasSpareDisk(m) {
			grace, until = replacementTime, "the drive is replaced (assumed: no disk is spare)"
		}
		a.Repair = durability.RepairTime(grace, bytes, rate)
		source = fmt.Sprintf("%v until %s, then %.1f GB, the largest disk as if it were full, at %.0f MB/s, %s", grace, until, float64(bytes)/1e9, float64(rate)/1e6, how)
	}
	d.input("its pieces are on others after", span(a.Repair), source)
}

// replacementTime is how long an operator is assumed to need to replace a failed drive.
const replacementTime = 72 * time.Hour

// hasSpareDisk reports whether a stripe still finds a disk for each piece after one more failure.
func hasSpareDisk(m *topology.Map) bool {
	for n := range m.TableCount() {
		t, usable := m.Table(n), 0
		for i, disk := range m.Disks {
			if m.Live(topology.DiskNum(i)) && !disk.Drain && t.Medium.Accepts(disk.Medium) {
				usable++
			}
		}
		if usable <= t.Width() {
			return false
		}
	}
	return true
}

func hasBothMedia(m *topology.Map) bool {
	has := func(medium topology.Medium) bool {
		return slices.ContainsFunc(m.Disks, func(d topology.Disk) bool { return d.Medium == medium })
	}
	return has(topology.MediumSSD) && has(topology.MediumHDD)
}

// measuredRate is how many bytes a second of a lost disk were rebuilt, 0 if that is not known.
func measuredRate(s health.Status, repaired []census.Repaired) (rate uint64, how string) {
	if s.Moves != nil && len(s.Moves.Rebuilding) > 0 && s.Moves.BytesPerSecond > 0 {
		rate = s.Moves.BytesPerSecond
		if s.Moves.BytesLeft >= repairedMin && s.Moves.SecondsLeft > 0 { // the remaining pieces may be shorter
			rate = min(rate, s.Moves.BytesLeft/uint64(s.Moves.SecondsLeft))
		}
		return rate, "measured in the running rebuild"
	}
	sum, took := uint64(0), time.Duration(0)
	for _, r := range repaired {
		if r.Bytes >= repairedMin {
			sum, took = sum+r.Bytes, took+r.Ended.Sub(r.Began)
		}
	}
	if took > 0 {
		return uint64(float64(sum) / took.Seconds()), fmt.Sprintf("measured: %.1f GB in %v of repairs", float64(sum)/1e9, took.Round(time.Second))
	}
	return 0, ""
}

// meanPieceBytes returns the length of the stored pieces. While there are few, it assumes those of large objects.
func meanPieceBytes(m *topology.Map, c health.Capacity) uint64 {
	if c.Pieces < piecesMin {
		return max(uint64(m.Settings.StripeBytes)/uint64(max(m.Settings.Large.K, 1)), 1)
	}
	return max(c.UsedBytes/c.Pieces, 1)
}

// storedCodes returns the bytes that the last data check has counted for each erasure code.
func storedCodes(classes []health.ClassStatus) (stored []health.Stored) {
	for _, class := range classes {
		for _, c := range class.Codes {
			table := class.Table
			if c.Code == class.Small {
				table = class.SmallTable
			}
			stored = append(stored, health.Stored{Table: table, Code: c.Code, Bytes: c.Bytes})
		}
	}
	return stored
}

// computedRate plays the loss of the largest disk, the one with the most positions among equals.
func computedRate(m *topology.Map, pieceBytes uint64, stored []health.Stored) (rate uint64, how string) {
	positions := plan.Positions(m)
	lost := -1
	for n, d := range m.Disks {
		if positions[n] > 0 && (lost < 0 || cmp.Or(cmp.Compare(d.Bytes, m.Disks[lost].Bytes), positions[n]-positions[lost]) > 0) {
			lost = n
		}
	}
	if lost < 0 {
		return health.HardDiskRate, "stated"
	}
	after := m.Clone()
	after.Disks[lost].State = topology.DiskOut
	changes, err := state.Vacate(after, layout.Disks(after), func(ashlar.GroupID, int) bool { return false })
	changes = slices.DeleteFunc(changes, func(c layout.Change) bool { return int(c.From) != lost })
	if err != nil || len(changes) == 0 { // no disk is spare: its replacement gets everything
		changes = nil
		for g := range m.Groups {
			if i := slices.Index(m.Groups[g].Disks, topology.DiskNum(lost)); i >= 0 {
				changes = append(changes, layout.Change{Group: ashlar.GroupID(g), Position: i, From: topology.DiskNum(lost), To: topology.DiskNum(lost)})
			}
		}
	}
	const positionBytes = 1 << 36 // any size gives the same rate
	traffic, targets := plan.NewTraffic(after), map[topology.DiskNum]bool{}
	traffic.Stored = stored
	for _, c := range changes {
		traffic.AddWork(c, health.Work{Bytes: positionBytes, Pieces: positionBytes / pieceBytes})
		targets[c.To] = true
	}
	limit := traffic.Time(plan.IdleRates(after))
	return uint64(float64(len(changes)) * positionBytes / limit.Took.Seconds()),
		fmt.Sprintf("computed: %d positions go to %d idle disks in pieces of %s, limited by a %s", len(changes), len(targets), ashlar.FormatSize(pieceBytes), limit.What)
}

func (d *Durable) scrubAge(s health.Status, a *Assumed) {
	source := "as given"
	if a.ScrubAge == 0 {
		source = "no disk reports a scrub: it counts as just verified"
		if s.Scrub != nil {
			a.ScrubAge, source = time.Duration(s.Scrub.OldestSeconds)*time.Second, "measured, on the disk where it is oldest"
		}
	}
	d.input("the oldest byte was verified", span(a.ScrubAge)+" ago", source)
}

// layout takes the group into account.
func (c *DurableCode) layout(m *topology.Map, g *topology.Group, code ashlar.Code, disks durability.Disks, z durability.Zones) {
	zones, racks, hosts := map[string]int{}, map[[2]string]int{}, map[ashlar.HostID]int{}
	for _, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
		h := m.Host(m.Disks[n].Host)
		if h == nil {
			continue
		}
		zones[h.Zone]++
		racks[[2]string{h.Zone, h.Rack}]++
		hosts[h.ID]++
		c.RackMax, c.HostMax = max(c.RackMax, racks[[2]string{h.Zone, h.Rack}]), max(c.HostMax, hosts[h.ID])
	}
	pieces := slices.Sorted(maps.Values(zones))
	slices.Reverse(pieces)
	if p := disks.ZoneLost(code, pieces, z); p > c.ZoneLoss {
		c.ZoneLoss, c.Zones = p, pieces
	}
}

// limits says what the numbers leave out.
func (d *Durable) limits(m *topology.Map) {
	for _, c := range d.Codes {
		if c.HostMax > 1 {
			d.NotCovered = append(d.NotCovered, fmt.Sprintf("a host that is lost with its disks: it has up to %d pieces of a stripe of %s", c.HostMax, c.Code))
		}
	}
	if len(m.Zones()) < 2 {
		d.NotCovered = append(d.NotCovered, "anything that destroys the only zone")
	}
	d.NotCovered = append(d.NotCovered,
		"failures with one cause: a bad batch, firmware, power, heat",
		"mistakes of people and of programs, this one included; versioning, object lock and a copy elsewhere help",
		"the metadata: see `ashlar shard list`, and make backups",
	)
}

// Render prints it for people.
func (d *Durable) Render(out io.Writer) error {
	w := ui.NewTable(out)
	w.Line("CODE\tNINES A YEAR\tLOSS\tAGAINST")
	for _, c := range d.Codes {
		w.Line("%s\t%s\t%.1e\tdisks that die by themselves (%s)", c.Code, nines(c.Nines), c.Loss, c.What)
		code, _ := ashlar.ParseCode(c.Code) // it was printed from one
		w.Line("%s\t%s\t%.1e\ta zone that is destroyed: %s pieces by zone, %d needed", c.Code, nines(c.ZoneNines), c.ZoneLoss, join(c.Zones), code.K)
	}
	w.Line("\nThis was computed from")
	for _, i := range d.Inputs {
		w.Line("  %s\t%s\t(%s)", i.Name, i.Value, i.Source)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\nNot in these numbers\n  %s\n", strings.Join(d.NotCovered, "\n  "))
	return err
}

// nines rounds down.
func nines(n float64) string { return fmt.Sprintf("%.1f", math.Floor(n*10)/10) }

func join(pieces []int) string {
	words := make([]string, len(pieces))
	for i, n := range pieces {
		words[i] = fmt.Sprint(n)
	}
	return strings.Join(words, "/")
}

func percent(share float64) string { return fmt.Sprintf("%.3g %%", share*100) }

// span prints a duration in its most significant units.
func span(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.1f days", d.Hours()/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.1f hours", d.Hours())
	}
	return d.Round(time.Second).String()
}
