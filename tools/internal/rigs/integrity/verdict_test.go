//go:build integration

package integrity

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/faultdisk"
	"ashlar/tools/inspect"
	"ashlar/tools/internal/rigs/clustertest"
)

var (
	healthDuration = flag.Duration("verdict.duration", 0, "how long TestVerdictIsTrue damages disks, at least")
	healthSeed     = flag.Uint64("verdict.seed", 0, "seed of TestVerdictIsTrue; 0 means RAPID_SEED, or 1")
)

const (
	healthHosts, healthDisks = 3, 3 // hosts, disks of each
	healthBytes              = 128 * ashlar.MiB
	firstSegmentAt           = 65536 // in a log
	// healthLag is how long after the last fault the status may be behind the truth.
	healthLag = 2 * time.Minute
	// These are the parts of the lag that the manual states, shortened.
	healthScrub, healthMissing = 20 * time.Second, 20 * time.Second
)

// healthRun is a cluster on disks that fail, and a count of their pieces by a program that
// shares no code with it.
type healthRun struct {
	*testing.T
	cfg dev.Config
	rig *faultdisk.Rig
	*dev.Processes
	in      *clustertest.Inspector
	rng     *rand.Rand
	client  *s3.Client
	objects map[string]clustertest.Object // what was acknowledged last
	unsure  map[string]bool               // keys with a later write that got no response
	seq     int
	hosts   sync.Mutex // held while one is down
	faults  map[string]int
	asked   int
}

func newHealthRun(t *testing.T, seed uint64, scrub, missing time.Duration) *healthRun {
	cfg := clustertest.Config(t)
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.Profile = healthHosts, 1, healthDisks, 1, ashlar.Code{K: 4, M: 2}
	cfg.ScrubPeriod, cfg.MissingPeriod = scrub, missing
	if missing > 0 {
		cfg.OutAfter = time.Minute // what was lost is made again elsewhere, too
	}
	cfg.TrashGrace, cfg.OrphanGrace = 3*time.Second, time.Minute // the disks are small
	v := &healthRun{
		T: t, rig: faultdisk.New(t, faultdisk.Options{Disks: healthHosts * healthDisks, Bytes: healthBytes, Seed: seed}),
		rng: rand.New(rand.NewPCG(seed, 19)), objects: map[string]clustertest.Object{}, unsure: map[string]bool{}, faults: map[string]int{},
	}
	for i := range healthHosts * healthDisks {
		cfg.Devices = append(cfg.Devices, v.rig.Disk(i).Path())
	}
	v.cfg = cfg
	p, err := dev.StartProcesses(t.Context(), cfg, dev.Options{Program: devtest.Program(t), Isolate: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Close()
		if t.Failed() {
			devtest.PrintLogs(t, cfg.Dir)
		}
	})
	v.Processes, v.in = p, clustertest.NewInspector(t, p.Placement())
	v.client = clustertest.S3Client(t, v.S3(), cfg)
	clustertest.MakeBucket(t, v.client)
	return v
}

// load writes, overwrites and deletes objects until ctx ends, some a second.
func (v *healthRun) load(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		v.seq++
		o := clustertest.Object{Key: fmt.Sprint("o", rng.IntN(60)), Seq: v.seq}
		o.Body = clustertest.Content(19, o.Key, o.Seq, 1+rng.IntN([]int{4000, 300_000, 2_000_000}[rng.IntN(3)]))
		call, end := context.WithTimeout(context.Background(), clustertest.RequestBound)
		var err error
		if remove := rng.IntN(8) == 0; remove {
			if _, err = v.client.DeleteObject(call, &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.Key}); err == nil {
				delete(v.objects, o.Key)
			}
		} else if err = clustertest.Put(call, v.client, o); err == nil {
			v.objects[o.Key] = o
		}
		end()
		v.unsure[o.Key] = err != nil
		time.Sleep(50 * time.Millisecond)
	}
}

// harm does one random kind of damage and takes back what can be taken back.
func (v *healthRun) harm(rng *rand.Rand) string {
	i := rng.IntN(healthHosts * healthDisks)
	disk, host := v.rig.Disk(i), v.cfg.Layout()[i/healthDisks].Name
	some := func(most time.Duration) { time.Sleep(time.Duration(rng.Int64N(int64(most)))) }
	restart := func(between func()) {
		v.hosts.Lock()
		defer v.hosts.Unlock()
		for _, verb := range []string{dev.KillHost, dev.ReviveHost} {
			if err := v.Fault(context.Background(), verb, host); err != nil {
				v.Errorf("%s %s: %v", verb, host, err)
			}
			if verb == dev.KillHost {
				between()
			}
		}
	}
	rule := func(most time.Duration, r faultdisk.Rule) {
		r.From = 2 * ashlar.MiB // the label and the anchors stay: a disk without them is not ours
		disk.Inject(r)
		some(most)
		disk.Clear()
	}
	kinds := []struct {
		name string
		do   func()
	}{
		{"lost writes", func() { rule(5*time.Second, faultdisk.Rule{Fault: faultdisk.Lost, Chance: 0.3}) }},
		{"misdirected writes", func() {
			rule(5*time.Second, faultdisk.Rule{Fault: faultdisk.Misdirected, Count: 2, Shift: 4096 * (1 + rng.Int64N(2000))})
		}},
		{"flushes that lie", func() {
			disk.Inject(faultdisk.Rule{Fault: faultdisk.Lie})
			some(5 * time.Second)
			restart(func() { disk.PowerCut(512); disk.Clear(); disk.PowerOn() })
		}},
		{"set back", func() {
			past := disk.Image()
			some(5 * time.Second)
			restart(func() { disk.SetBack(past) })
		}},
		{"hang", func() { rule(8*time.Second, faultdisk.Rule{Fault: faultdisk.Hang}) }},
		{"slow", func() {
			rule(8*time.Second, faultdisk.Rule{Fault: faultdisk.Delay, Delay: 500 * time.Millisecond, Chance: 0.1})
		}},
		{"read errors", func() { rule(5*time.Second, faultdisk.Rule{Fault: faultdisk.EIO, Ops: faultdisk.Read, Chance: 0.2}) }},
		{"rot", func() {
			for range 20 {
				disk.Rot(2*ashlar.MiB+rng.Int64N(healthBytes/2), 4096, rng.IntN(2) == 0)
			}
		}},
		{"one-way link", func() {
			other := v.HostNames()[(i/healthDisks+1+rng.IntN(healthHosts-1))%healthHosts]
			if err := v.Cut(host, other); err != nil {
				v.Errorf("cut %s to %s: %v", host, other, err)
			}
			some(8 * time.Second)
			if err := v.Mend(host, other); err != nil {
				v.Errorf("mend %s to %s: %v", host, other, err)
			}
		}},
		{"kill -9", func() { restart(func() { some(5 * time.Second) }) }},
	}
	k := kinds[rng.IntN(len(kinds))]
	k.do()
	return k.name
}

// round damages some disks under load, and heals what does not heal by itself.
func (v *healthRun) round(faults int) {
	ctx, stop := context.WithCancel(v.Context())
	var all, load sync.WaitGroup
	var count sync.Mutex
	ofLoad := rand.New(rand.NewPCG(v.rng.Uint64(), 0))
	load.Go(func() { v.load(ctx, ofLoad) })
	for range faults {
		rng := rand.New(rand.NewPCG(v.rng.Uint64(), 0))
		time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond)
		all.Go(func() {
			name := v.harm(rng)
			count.Lock()
			v.faults[name]++
			count.Unlock()
		})
	}
	all.Wait()
	stop()
	load.Wait()
	for _, h := range v.cfg.Layout() { // a disk that was fenced comes back with its host
		if slices.ContainsFunc(v.Placement().Map().Disks, func(d topology.Disk) bool {
			return d.State != topology.DiskUp && strings.HasPrefix(d.Name, h.Name+"/")
		}) {
			for _, verb := range []string{dev.KillHost, dev.ReviveHost} {
				if err := v.Fault(v.Context(), verb, h.Name); err != nil {
					v.Errorf("%s %s: %v", verb, h.Name, err)
				}
			}
		}
	}
}

// truth is what lies on the devices of what the rows say.
type truth struct {
	stripes, missing, unreadable int
	survives                     int // further disks, by the worst stripe
	lost                         []string
	which                        []string // pieces are missing, the first few
}

// logOf returns a snapshot of a disk's log, and where it begins. The blank segments at its end are
// left out: they are most of it.
func (v *healthRun) logOf(disk int) (*inspect.Log, int64) {
	image := v.rig.Disk(disk).Snapshot()
	area, from, err := inspect.DataArea(image, image.Size())
	if err != nil {
		v.Fatal(err)
	}
	log, err := inspect.OpenLog(area, area.Size())
	if err != nil {
		v.Fatal(err)
	}
	blank := func(at int64) bool {
		b := make([]byte, 2*log.BlockBytes)
		_, err := area.ReadAt(b, at)
		return err == nil && slices.Max(b) == 0
	}
	for ; log.Segments > 0; log.Segments-- {
		end := firstSegmentAt + int64(log.Segments)*log.SegmentBytes
		if !blank(end-log.SegmentBytes) || !blank(end-2*log.BlockBytes) { // its headers, its footer
			break
		}
	}
	return log, from
}

// count reads the devices with a program of its own, and the rows of all keys.
func (v *healthRun) count() truth {
	v.Helper()
	type piece struct {
		disk   ashlar.DiskID
		stripe [16]byte
		index  uint8
	}
	have, seen := map[piece]bool{}, map[piece]string{}
	for i := range healthHosts * healthDisks {
		log, _ := v.logOf(i)
		records, err := log.Pieces()
		if err != nil {
			v.Fatal(err)
		}
		for _, r := range records {
			at := piece{log.Disk, r.Stripe, r.Piece}
			have[at] = r.Sound
			seen[at] = fmt.Sprintf("a damaged record in segment %d at %d, written %v ago", r.Segment, r.Offset, time.Since(time.Unix(0, r.Written)).Round(time.Second))
		}
	}
	m := v.Placement().Map()
	t := truth{survives: int(v.cfg.Profile.M)}
	for n := range 60 {
		key := fmt.Sprint("o", n)
		bucket, extents, err := v.in.Extents(v.Context(), key)
		if ashlar.Is(err, ashlar.NotFound) {
			continue
		}
		if err != nil {
			v.Fatal(err)
		}
		for _, e := range extents {
			for s := range e.Stripes(bucket, key, 0, e.Bytes) {
				_, g := m.Group(s.ID)
				good := 0
				for i := range s.Code.Pieces() {
					disk := m.Disks[g.Disks[i]]
					at := piece{disk.ID, s.ID, uint8(i)}
					before, filling := m.Before(s.ID, i) // has it until its successor does
					if have[at] || filling && before.Live && have[piece{before.Disk, s.ID, uint8(i)}] {
						good++
					} else if len(t.which) < 5 {
						t.which = append(t.which, fmt.Sprintf("piece %d of %v (%s) on %s: %s", i, s.ID, key, disk.Name, cmp.Or(seen[at], "no record")))
					}
				}
				t.stripes++
				t.missing += s.Code.Pieces() - good
				t.survives = min(t.survives, max(-1, good-int(s.Code.K)))
				if good < int(s.Code.K) {
					t.unreadable++
					t.lost = append(t.lost, key)
				}
			}
		}
	}
	return t
}

// lies returns in what the status differs from the truth; empty if it does not.
func (t truth) lies(st health.Status) string {
	intact := (st.Verdict == health.Healthy || st.Verdict == health.IsNearFull) && st.RepairPieces == 0 && st.HostsChecking == 0
	switch {
	case int(st.UnreadableStripes) != t.unreadable:
		return fmt.Sprintf("%d unreadable stripes, not %d", t.unreadable, st.UnreadableStripes)
	case intact != (t.missing == 0):
		return fmt.Sprintf("%d pieces are missing, and it says %s with %d to repair and %d hosts checking: %s", t.missing, st.Verdict,
			st.RepairPieces, st.HostsChecking, strings.Join(t.which, "; "))
	case st.Reads.Disks != t.survives:
		return fmt.Sprintf("it survives %d disks, not %d", t.survives, st.Reads.Disks)
	}
	return ""
}

// ask compares the status with the truth until both agree, for so long at most.
func (v *healthRun) ask(most time.Duration) string {
	v.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		before, err := v.Status(v.Context())
		lie := fmt.Sprint(err)
		if err == nil {
			t := v.count()
			if lie = t.lies(before); lie == "" {
				v.asked++
				v.Logf("true after %v: %d stripes, %d pieces missing, %d unreadable, %s", time.Since(began).Round(time.Second), t.stripes, t.missing, t.unreadable, before.Verdict)
				v.forget(t.lost)
				return ""
			}
		}
		if time.Since(began) > most {
			v.asked++
			return lie
		}
	}
}

// forget deletes objects that are permanently lost, so that the next round begins with intact data.
func (v *healthRun) forget(keys []string) {
	for _, key := range keys {
		if _, err := v.client.DeleteObject(v.Context(), &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &key}); err != nil {
			v.Errorf("delete %s: %v", key, err)
		}
		delete(v.objects, key)
	}
}

// TestVerdictIsTrue damages real block devices at random under load. Two quiet minutes later
// at most the status must say exactly what a reader of the devices finds.
//
//	go test -tags integration ./tools/internal/rigs/integrity -run TestVerdictIsTrue -verdict.duration 30m -timeout 60m -v
func TestVerdictIsTrue(t *testing.T) {
	t.Parallel()
	seed := *healthSeed
	if seed == 0 {
		seed = seedtest.Seed(t)
	}
	t.Logf("seed %d", seed)
	v := newHealthRun(t, seed, healthScrub, healthMissing)
	const faultsMin = 4
	wrong, faults := 0, 0
	for began := time.Now(); ; {
		atOnce := 1 + v.rng.IntN(4)
		v.round(atOnce)
		faults += atOnce
		if lie := v.ask(healthLag); lie != "" {
			wrong++
			t.Errorf("a false verdict %v after the last fault: %s", healthLag, lie)
		}
		if faults >= faultsMin && time.Since(began) > *healthDuration || t.Failed() {
			break
		}
	}
	for key, o := range v.objects {
		if !v.unsure[key] {
			clustertest.CheckOne(t, v.client, o, "at the end")
		}
	}
	t.Logf("seed %d: %v; %d questions asked, %d false verdicts", seed, v.faults, v.asked, wrong)
}

// TestVerdictFindsALie plants a piece that is missing and that nobody looks for: the scrub
// and the search for missing pieces take their time.
func TestVerdictFindsALie(t *testing.T) {
	t.Parallel()
	v := newHealthRun(t, 7, 0, 0)
	o := clustertest.Object{Key: "o1", Seq: 1, Body: clustertest.Content(19, "o1", 1, 100_000)}
	clustertest.PutAll(t, v.client, []clustertest.Object{o})
	if lie := v.ask(time.Minute); lie != "" {
		t.Fatal(lie)
	}
	stripes, err := v.in.Locate(t.Context(), o.Key)
	if err != nil {
		t.Fatal(err)
	}
	disk := slices.IndexFunc(v.Placement().Map().Disks, func(d topology.Disk) bool { return d.Name == stripes[0].Disks[1] })
	if disk < 0 {
		t.Fatal("no disk has the piece")
	}
	for i := range healthHosts * healthDisks { // the rig's numbers are not the map's
		log, from := v.logOf(i)
		if ashlar.DiskID(log.Disk) != v.Placement().Map().Disks[disk].ID {
			continue
		}
		records, err := log.Pieces()
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			if ashlar.StripeID(r.Stripe) == stripes[0].ID {
				v.rig.Disk(i).Wipe(from+firstSegmentAt+int64(r.Segment)*log.SegmentBytes+int64(r.Offset), 4096)
			}
		}
	}
	// Only one look, because the daemon's sample of records may have the piece repaired.
	if lie := v.ask(0); !strings.Contains(lie, "1 pieces are missing") {
		t.Errorf("the missing piece is not found: %q", lie)
	}
}
