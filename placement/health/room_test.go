package health

import (
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	testStripe  = 8 << 20
	testSegment = 256 << 20
)

// roomy gives every disk of a cluster free segments, as a host tells it.
func roomy(m *topology.Map, f *Facts, free func(n int) uint32) {
	m.Settings.StripeBytes = testStripe
	for i := range m.Disks {
		d := f.Disks[topology.DiskNum(i)]
		d.Room = DiskRoom{Segments: free(i), SegmentBytes: testSegment}
		f.Disks[topology.DiskNum(i)] = d
	}
}

// TestRoomIsWhatAModelWrites writes stripes to the groups in turn until one is refused,
// piece by piece, and compares how many they were.
func TestRoomIsWhatAModelWrites(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		code := rapid.SampledFrom([]ashlar.Code{{K: 2, M: 1}, {K: 4, M: 2}, {K: 3, M: 3}}).Draw(t, "code")
		m := cluster(t, 3, 2, rapid.IntRange(1, 3).Draw(t, "disks"), code)
		f := Facts{Disks: map[topology.DiskNum]DiskFacts{}}
		even := rapid.Bool().Draw(t, "even")
		roomy(m, &f, func(int) uint32 {
			if even {
				return 3
			}
			return uint32(rapid.IntRange(0, 4).Draw(t, "free"))
		})
		if rapid.Bool().Draw(t, "a disk is dead") {
			m.Disks[rapid.IntRange(0, len(m.Disks)-1).Draw(t, "which")].State = topology.DiskFailed
		}
		st := Judge(m, f)

		r := newRooms(m, f)
		left := make([]int, len(m.Disks))
		for i := range left {
			left[i] = int(f.Disks[topology.DiskNum(i)].Room.Segments) * int(testSegment/r.record())
		}
		full := func(g topology.Group, code ashlar.Code) bool { // it would take a PUT if no disk were full
			live, free := 0, 0
			for _, d := range g.Disks[:code.Pieces()] {
				live += one(m.Live(d))
				free += one(m.Live(d) && left[d] > 0)
			}
			return live >= code.Quorum() && free < code.Quorum()
		}
		stuck := func(g topology.Group, isFull func(topology.DiskNum) bool) bool { // some piece finds no handoff disk
			return slices.ContainsFunc([]ashlar.Code{code, m.Settings.Small}, func(code ashlar.Code) bool {
				own := g.Disks[:code.Pieces()]
				on := slices.Clone(own)
				for i, d := range own {
					for n := topology.DiskNum(0); isFull(d) && on[i] == d; n++ {
						if int(n) == len(m.Disks) {
							return true
						}
						with := slices.Replace(slices.Clone(on), i, i+1, n)
						if m.Live(n) && left[n] > 0 && !slices.Contains(slices.Concat(own, on), n) && m.SpreadsAsWell(code, with, own) {
							on = with
						}
					}
				}
				return false
			})
		}
		isFull := func(d topology.DiskNum) bool { return m.Live(d) && left[d] == 0 }
		first, least := topology.DiskNum(0), math.Inf(1) // the disk that fills first
		for d, slots := range r.slots {
			if share := float64(left[d]) / float64(slots); m.Live(topology.DiskNum(d)) && share < least {
				first, least = topology.DiskNum(d), share
			}
		}
		groups, rounds, endsWithFirst := 0, 0, false
		for _, g := range m.Groups {
			groups += one(full(g, code) || full(g, m.Settings.Small) || stuck(g, isFull))
			endsWithFirst = endsWithFirst || stuck(g, isFull) || stuck(g, func(d topology.DiskNum) bool { return d == first })
		}
		if st.Worst.Unwritable == len(m.Groups) {
			return // there is nothing to compare: no PUT is taken
		}
		for ; !(endsWithFirst && isFull(first)) && !slices.ContainsFunc(m.Groups, func(g topology.Group) bool { return full(g, code) }); rounds++ {
			for _, g := range m.Groups {
				for _, d := range g.Disks[:code.Pieces()] {
					left[d] = max(0, left[d]-one(m.Live(d)))
				}
			}
		}
		writable := int(st.Room.WritableBytes)
		perRound := len(m.Groups) * int(code.K) * int(r.piece)
		if least := (rounds - 1) * perRound; writable < least || writable > (rounds+1)*perRound {
			t.Fatalf("%d bytes writable, the model wrote %d rounds of %d", writable, rounds, perRound)
		}
		if st.Room.GroupsFull != groups {
			t.Fatalf("%d groups full, the model says %d", st.Room.GroupsFull, groups)
		}
		if (st.Room.GroupsFull > 0) != slices.ContainsFunc(st.Codes, func(c Code) bool { return c.Code == Full }) {
			t.Fatalf("%d groups full: %v", st.Room.GroupsFull, st.Codes)
		}
	})
}

// TestRoomOfOlderHosts: a host of before says only what is in use. It hides nothing.
func TestRoomOfOlderHosts(t *testing.T) {
	m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	roomy(m, &f, func(int) uint32 { return 0 })
	if st := Judge(m, f); st.Verdict != IsFull || st.Room == nil || st.Room.GroupsFull != len(m.Groups) {
		t.Errorf("%s, %+v", st.Verdict, st.Room)
	}
	f.Disks[3] = DiskFacts{UsedBytes: 768}
	if st := Judge(m, f); st.Verdict != IsFull || st.Room == nil || st.Room.GroupsFull != len(m.Groups) {
		t.Errorf("with one older host: %s, %+v", st.Verdict, st.Room)
	}
	for i := range m.Disks {
		f.Disks[topology.DiskNum(i)] = DiskFacts{UsedBytes: 768}
	}
	if st := Judge(m, f); st.Verdict != Healthy || st.Room != nil {
		t.Errorf("with older hosts only: %s, %+v", st.Verdict, st.Room)
	}
}

// TestFullGroupsUseHandoffDisks: status must not say that PUTs fail while they succeed.
func TestFullGroupsUseHandoffDisks(t *testing.T) {
	m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	vacate(t, m, true, 8)
	f.Moves.Rate = 1 << 20
	for free, want := range map[[2]int]string{{4, 1}: "handoff disks", {8, 1}: "PUTs to", {24, 8}: "PUTs to"} { // on each host; too few; in one zone
		roomy(m, &f, func(n int) uint32 { return uint32(one(n%free[0] < free[1])) })
		st := Judge(m, f)
		i := slices.IndexFunc(st.Codes, func(c Code) bool { return c.Code == Full })
		if i < 0 || !strings.Contains(st.Codes[i].Summary, want) {
			t.Errorf("%d of each %d disks have free space: %v", free[1], free[0], st.Codes)
		}
		if line := st.Moves.String(); st.Moves.SecondsLeft != 0 || !strings.Contains(line, "cannot finish") {
			t.Errorf("a move to full disks: %s", line)
		}
	}
}

func TestAFullDiskCountsWhileItsHostIsOffline(t *testing.T) {
	for disks, rejects := range map[int]bool{1: true, 2: false} { // on each host: the second one can take the pieces
		m, f := cluster(t, 6, 1, disks, ashlar.Code{K: 4, M: 2}), facts("p2")
		roomy(m, &f, func(int) uint32 { return 3 })
		m.Disks[0].Full, m.Host(m.Disks[0].Host).State = true, topology.HostDown
		if room := Judge(m, f).Room; room == nil || (room.GroupsFull > 0) != rejects {
			t.Errorf("%d disks on each host: %+v", disks, room)
		}
	}
}

func TestFullNamesOfflineDisksAndWhatBringsThemBack(t *testing.T) {
	for name, c := range map[string]struct {
		disks  int // on each host
		host   topology.HostState
		first  topology.DiskState
		remedy string
	}{
		"its host is down":                 {1, topology.HostDown, topology.DiskUp, "bring HOST back, or if that is impossible, run `ashlar host declare-lost HOST`; "},
		"it is indexing":                   {1, topology.HostUp, topology.DiskFailed, "wait for DISK to come online; "},
		"its spare is full and has failed": {2, topology.HostDown, topology.DiskUp, "bring HOST back"},
	} {
		m, f := cluster(t, 6, 1, c.disks, ashlar.Code{K: 4, M: 2}), facts("p2")
		roomy(m, &f, func(int) uint32 { return 3 })
		d := &m.Disks[0]
		d.Full, d.State, d.Indexing, m.Host(d.Host).State = true, c.first, c.first == topology.DiskFailed, c.host
		if c.disks > 1 {
			m.Disks[1].Full, m.Disks[1].State = true, topology.DiskFailed
		}
		codes := Judge(m, f).Codes
		remedy := strings.NewReplacer("DISK", d.Name, "HOST", m.Host(d.Host).Name).Replace(c.remedy)
		i := slices.IndexFunc(codes, func(c Code) bool { return c.Code == Full })
		if i < 0 || !strings.Contains(codes[i].Summary, "("+d.Name+")") || !strings.HasPrefix(codes[i].Next, remedy) {
			t.Errorf("%s: %+v", name, codes)
		}
	}
}

func TestDisksTooSmallForAStripeAreNamed(t *testing.T) {
	m := cluster(t, 3, 2, 1, ashlar.Code{K: 2, M: 2})
	f := Facts{Disks: map[topology.DiskNum]DiskFacts{}}
	roomy(m, &f, func(int) uint32 { return 3 })
	m.Settings.StripeBytes = 2 * testSegment
	if text := Judge(m, f).Room.of(len(m.Groups)); !strings.Contains(text, "does not fit the segments of 6 disks") {
		t.Errorf("the free space is described as %q", text)
	}
	f.Heard = true
	if st := Judge(m, f); st.Verdict != IsFull || !strings.Contains(st.Next(), "--stripe-size") || !strings.HasPrefix(st.goOn(), "rejected") {
		t.Errorf("%s, new writes are %s, next: %s", st.Verdict, st.goOn(), st.Next())
	}
}

func TestFullStateVolumeRejectsWrites(t *testing.T) {
	m := cluster(t, 3, 2, 1, ashlar.Code{K: 2, M: 2})
	f := Facts{Disks: map[topology.DiskNum]DiskFacts{}}
	roomy(m, &f, func(int) uint32 { return 3 })
	for i, h := range m.Hosts {
		f.Hosts = append(f.Hosts, HostFacts{Name: h.Name, StateDir: Volume{Size: 1000, Free: 1, Reserve: 100}})
		text := Judge(m, f).goOn()
		if !strings.HasPrefix(text, "rejected") || strings.Contains(text, "leader") != (i < len(m.Hosts)-1) {
			t.Errorf("%d full hosts: new writes are %s", i+1, text)
		}
	}
}

// With 1+2 only what fits the smallest zone has three copies, so PUTs end there.
func TestSmallestZoneLimitsTheCapacity(t *testing.T) {
	m, f := cluster(t, 3, 1, 1, ashlar.Code{K: 1, M: 2}), facts("p2")
	m.Disks[0].Bytes /= 2
	for _, used := range []uint64{0, 4, 7, 8} { // of the small disk's eight segments
		for i := range m.Disks {
			f.Disks[topology.DiskNum(i)] = DiskFacts{UsedBytes: used * testSegment}
		}
		roomy(m, &f, func(n int) uint32 { return uint32(m.Disks[n].Bytes/testSegment - used) })
		st := Judge(m, f)
		if st.Capacity.UsableBytes > m.Disks[0].Bytes || st.Room.UsedPercent != int(used*100/8) || (st.Verdict == IsNearFull) != (used == 7) || (st.Verdict == IsFull) != (used == 8) {
			t.Errorf("%d segments used: %s, %+v, %+v", used, st.Verdict, st.Capacity, st.Room)
		}
		if text := st.Room.of(st.Groups); used < 8 && !strings.HasPrefix(text, Size((8-used)*(testSegment-testStripe))) || used == 8 && !strings.HasPrefix(text, "nothing more") {
			t.Errorf("%d segments used: %s", used, text)
		}
	}
}

// A host reports one free segment for a directory as long as its file system has a byte left.
func TestDirectoriesPromiseNoMoreThanTheirFileSystemHas(t *testing.T) {
	m, f := cluster(t, 3, 1, 1, ashlar.Code{K: 1, M: 2}), facts("p2")
	for _, free := range []uint64{0, 1, testSegment / 4, testSegment - 1, testSegment, 2 * testSegment, 7 * testSegment / 2} {
		for i := range m.Disks {
			m.Disks[i].Bytes = max(free, testSegment)
			f.Disks[topology.DiskNum(i)] = DiskFacts{Drive: Drive{Path: "/mnt/a/ashlar.disk"}}
		}
		roomy(m, &f, func(int) uint32 { return uint32(max(free/testSegment, min(free, 1))) })
		st := Judge(m, f)
		promised := st.Room.WritableBytes + st.Room.ReclaimableBytes
		if promised > free || promised+testSegment < free || (st.Verdict == IsFull) != (free == 0) || free < testSegment && st.Verdict == Healthy {
			t.Errorf("%d bytes are free: %s, %+v", free, st.Verdict, st.Room)
		}
	}
}

func TestFullDoesNotCountAReplacedDisk(t *testing.T) {
	m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	for free, want := range map[int]string{0: "24 of 24 disks are full", 6: "18 of 24 disks are full"} {
		roomy(m, &f, func(n int) uint32 { return uint32(one(n < free)) })
		after := m.Clone()
		after.Disks = append(after.Disks, topology.Disk{Host: 99, Name: "b1/d02 (replaced)", Bytes: m.Disks[0].Bytes, State: topology.DiskOut})
		st, before := Judge(after, f), Judge(m, f)
		if !slices.ContainsFunc(st.Codes, func(c Code) bool { return c.Code == Full && strings.Contains(c.Summary, want) }) {
			t.Errorf("%q is not in %v", want, st.Codes)
		}
		if *st.Room != *before.Room || st.Capacity != before.Capacity {
			t.Errorf("%+v, %+v; without that disk %+v, %+v", st.Room, st.Capacity, before.Room, before.Capacity)
		}
	}
}

func TestEachClassOnOtherDisksIsReported(t *testing.T) {
	for want, free := range map[string]struct{ ssd, hdd uint32 }{ // of 16 segments
		"NEARFULL ARCHIVE":                    {8, 1},
		"NEARFULL ARCHIVE, NEARFULL STANDARD": {2, 1},
		"NEARFULL STANDARD, NEARFULL ARCHIVE": {1, 2},
		"FULL ARCHIVE, NEARFULL STANDARD":     {2, 0},
		"FULL STANDARD, FULL ARCHIVE":         {0, 0},
	} {
		m, f := healthy(t)
		m.Settings.StripeBytes = testStripe
		ssdGroups, ssdDisks := m.Groups, len(m.Disks)
		ssd := m.Table(0)
		ssd.Medium = topology.MediumSSD
		m.Tables = []topology.Table{ssd}
		for _, d := range m.Disks[:ssdDisks] {
			d.Name, d.ID[15] = d.Name+"h", 1
			m.Disks = append(m.Disks, d)
		}
		for _, name := range []string{"ARCHIVE", "COLD"} { // they share the hard disks
			hdd := ssd
			hdd.Class, hdd.Medium = name, topology.MediumHDD
			m.Tables = append(m.Tables, hdd)
			for _, g := range ssdGroups {
				g.Disks = slices.Clone(g.Disks)
				for i := range g.Disks {
					g.Disks[i] += topology.DiskNum(ssdDisks)
				}
				m.Groups = append(m.Groups, g)
			}
		}
		for i := range m.Disks {
			medium, segments := topology.MediumSSD, free.ssd
			if i >= ssdDisks {
				medium, segments = topology.MediumHDD, free.hdd
			}
			m.Disks[i].Medium = medium
			f.Disks[topology.DiskNum(i)] = DiskFacts{UsedBytes: uint64(16-segments) * testSegment, Room: DiskRoom{Segments: segments, SegmentBytes: testSegment}}
		}
		var got []string
		for _, c := range Judge(m, f).Codes {
			if c.Code == Full || c.Code == NearFull {
				got = append(got, c.Code+" "+c.Subject)
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}
