package segment

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// messages is a log handler that keeps the attributes of each message.
type messages struct {
	mu  sync.Mutex
	all map[string][]map[string]any
}

func (*messages) Enabled(context.Context, slog.Level) bool { return true }
func (m *messages) WithAttrs([]slog.Attr) slog.Handler     { return m }
func (m *messages) WithGroup(string) slog.Handler          { return m }

func (m *messages) Handle(_ context.Context, r slog.Record) error {
	attributes := map[string]any{}
	r.Attrs(func(a slog.Attr) bool { attributes[a.Key] = a.Value.Any(); return true })
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all[r.Message] = append(m.all[r.Message], attributes)
	return nil
}

func (m *messages) of(text string) []map[string]any {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.all["segment: "+text]
}

func listen(opt *Options) *messages {
	m := &messages{all: map[string][]map[string]any{}}
	opt.Log = slog.New(m)
	return m
}

// kill keeps Close from sealing.
func (d *disk) kill() {
	d.log.fence("test", errors.New("no clean close"))
	d.log.Close()
}

// place returns where a record begins on the device.
func (d *disk) place(r *Record) int64 { return d.log.Position(r.Key) }

func segmentAt(i int) int64 { return format.SegmentOffset(i, format.SegmentBytesMin) }

func (d *disk) anchorAt(off int64) format.Anchor {
	d.Helper()
	a, err := format.DecodeAnchor(d.dev.Medium()[off:][:512])
	if err != nil {
		d.Fatal(err)
	}
	return a
}

func TestOpenRejectsWhatItCannotServe(t *testing.T) {
	for name, c := range map[string]struct {
		bytes  int64
		change func(*Options)
		valid  bool
	}{
		"the most writers":   {16 * ashlar.MiB, func(o *Options) { o.Writers = WritersMax }, true},
		"more writers":       {16 * ashlar.MiB, func(o *Options) { o.Writers = WritersMax + 1 }, false},
		"no writer":          {crashBytes, func(o *Options) { o.Writers = -1 }, false},
		"no index":           {crashBytes, func(o *Options) { o.IndexDir = "" }, false},
		"the longest batch":  {crashBytes, func(o *Options) { o.BatchBytes = RecordDataMax }, true},
		"a longer batch":     {crashBytes, func(o *Options) { o.BatchBytes = RecordDataMax + 1 }, false},
		"a negative batch":   {crashBytes, func(o *Options) { o.BatchBytes = -1 }, false},
		"odd segments":       {crashBytes, func(o *Options) { o.SegmentBytes = 100 * ashlar.KiB }, false},
		"default segments":   {crashBytes, func(o *Options) { o.SegmentBytes = 0 }, true},
		"the fewest":         {segmentAt(7) + format.EndBytes, func(*Options) {}, true}, // for two writers
		"too few":            {segmentAt(6) + format.EndBytes, func(*Options) {}, false},
		"not even a segment": {2 * format.EndBytes, func(*Options) {}, false},
	} {
		opt := crashOptions(vfs.NewMem(), plant{})
		c.change(&opt)
		l, err := Open(t.Context(), simdev.New(c.bytes, 512, 1), opt)
		if err == nil {
			l.Close()
		}
		if (err == nil) != c.valid || err != nil && !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	d := newDisk(t)
	d.log.Close()
	for name, dev := range map[string]*simdev.Device{
		"cut off":           simdev.FromMedium(d.dev.Medium()[:crashBytes-format.SegmentBytesMin], 512, 1),
		"with other blocks": simdev.FromMedium(d.dev.Medium(), 4096, 1),
	} {
		if _, err := Open(t.Context(), dev, d.opt); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("a device %s: %v", name, err)
		}
	}
}

func TestADeviceThatCannotBeReadIsNotTakenForANewOne(t *testing.T) {
	for _, segments := range []int{crashSegments, sampleFrom} {
		dev := simdev.New(segmentAt(segments)+format.EndBytes, 512, 1)
		dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO})
		if _, err := Open(t.Context(), dev, crashOptions(vfs.NewMem(), plant{})); !ashlar.Is(err, ashlar.Unavailable) || dev.Counts().Writes > 0 {
			t.Errorf("%v after %d writes", err, dev.Counts().Writes)
		}
	}
}

func TestTheLongestRecord(t *testing.T) {
	d := newDisk(t)
	longest := &Record{Owner: ashlar.Owner{Key: string(make([]byte, format.KeyBytesMax))}, Data: make([]byte, d.log.Usage().RecordDataMax)}
	fits := func(n int) bool {
		return format.TotalBytes(format.RecordHeadBytes(format.KeyBytesMax), uint32(n)) <= d.log.recordMax()
	}
	for fits(len(longest.Data) + 1) {
		longest.Data = append(longest.Data, 1)
	}
	if err := d.log.Append(t.Context(), longest); err != nil {
		t.Fatal(err)
	}
	d.loseIndex()
	d.want(longest)
	for _, r := range []*Record{{Owner: longest.Owner, Data: append(longest.Data, 1)}, {Owner: ashlar.Owner{Key: longest.Owner.Key + "k"}}} {
		if err := d.log.Append(t.Context(), r); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("%d bytes with a key of %d: %v", len(r.Data), len(r.Owner.Key), err)
		}
	}
}

// Numbers must not be used again, even if no record and no index tells of them.
func TestTheAnchorCarriesTheNumbersOfEarlierRuns(t *testing.T) {
	d := newDisk(t)
	d.opt.hooks.now = func() time.Time { return time.Unix(0, 77) }
	d.put(1, 1, 100)
	sequence, generation := d.log.Sequence(), d.log.life(0).Generation
	d.reopen()
	for _, off := range format.AnchorOffsets(0, crashBytes, 512) {
		if a := d.anchorAt(off); a.Count != 2 || a.Opened != 77 || a.SequenceMin <= sequence || a.GenerationMin <= generation || a.Disk != crashDisk {
			t.Errorf("after sequence %d and generation %d: %+v", sequence, generation, a)
		}
	}
	d.log.Close()
	d.dev.Rot(segmentAt(0), format.SegmentBytesMin, true)
	d.loseIndex()
	if d.log.Sequence() < sequence {
		t.Errorf("the log is back at %d", d.log.Sequence())
	}
	d.put(2, 1, 100)
	if d.log.table[0].top.Load() <= sequence || d.log.life(0).Generation <= generation {
		t.Errorf("sequence %d and generation %d are used again", d.log.table[0].top.Load(), d.log.life(0).Generation)
	}
}

func TestOnlyAnchorsThatWereWrittenCountAsDamaged(t *testing.T) {
	for _, c := range []struct {
		runs, damaged int
		warns         bool
	}{{1, 0, false}, {1, 1, true}, {2, 0, false}, {2, 1, true}} {
		d := newDisk(t)
		for range c.runs - 1 {
			d.reopen()
		}
		d.dev.Rot(format.AnchorOffsets(1, crashBytes, 512)[0], int64(512*c.damaged), true)
		log := listen(&d.opt)
		d.reopen()
		if len(log.of("copies of the anchor cannot be read")) > 0 != c.warns {
			t.Errorf("%+v: the opposite", c)
		}
	}
}

func TestOnlyALogInAFileGrowsWithIt(t *testing.T) {
	const bytes = crashBytes + 2*format.SegmentBytesMin
	for _, file := range []bool{false, true} {
		d, want := newDisk(t), crashSegments
		r := d.put(1, 1, 100)
		d.log.Close()
		d.dev = simdev.FromMedium(append(d.dev.Medium(), make([]byte, bytes-crashBytes)...), 512, 1)
		space := &sparseFile{}
		if file {
			space.free.Store(ashlar.GiB)
			d.opt.Space, want = space, want+2
		}
		d.reopen()
		if d.log.Usage().SegmentsTotal != want {
			t.Errorf("in a file %t: %+v", file, d.log.Usage())
		}
		d.want(r)
		if file {
			for slot, count := range []uint64{2, 1} {
				if a := d.anchorAt(format.AnchorOffsets(slot, bytes, 512)[1]); a.Count != count {
					t.Errorf("slot %d at the new end: %+v", slot, a)
				}
			}
			writes := d.dev.Counts().Writes
			d.reopen()
			if d.dev.Counts().Writes-writes != 2 {
				t.Errorf("%d writes at a start without growth, want the two anchors", d.dev.Counts().Writes-writes)
			}
		}
	}
}

// The log has one sealed segment of six records, and an open one of three.
func TestOpenSaysWhatItHasFound(t *testing.T) {
	unreadable := func(d *disk, at int64) {
		d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
	}
	type counts = map[string]int64
	for name, c := range map[string]struct {
		loseIndex bool
		damage    func(d *disk, at []int64)
		want      counts
	}{
		"intact":               {false, func(*disk, []int64) {}, counts{}},
		"without the index":    {true, func(*disk, []int64) {}, counts{"records": 9}},
		"from records":         {false, func(d *disk, _ []int64) { d.opt.Rebuild = RebuildFromRecords }, counts{"records": 9, "scanned": 2}},
		"a damaged footer":     {true, func(d *disk, _ []int64) { d.dev.Rot(segmentAt(1)-1024, 512, true) }, counts{"records": 9, "scanned": 2}},
		"a damaged record":     {false, func(d *disk, at []int64) { d.dev.Rot(at[6]+1000, 1, false) }, counts{"bad": 1}},
		"a torn record":        {true, func(d *disk, at []int64) { d.dev.Rot(at[8]+1000, 1, false) }, counts{"records": 8, "pieces": 8, "torn": 1}},
		"no header":            {true, func(d *disk, _ []int64) { d.dev.Rot(segmentAt(1), 1024, true) }, counts{"records": 9, "salvaged": 1}},
		"no header, but known": {false, func(d *disk, _ []int64) { d.dev.Rot(segmentAt(1), 1024, true) }, counts{}},
		"a bad sector":         {true, func(d *disk, _ []int64) { unreadable(d, segmentAt(0)) }, counts{"records": 9, "unreadable": 1}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			var at []int64
			var all []*Record
			for key := range uint8(9) {
				all = append(all, d.put(key, 1, 9000))
				at = append(at, d.place(all[key]))
			}
			used := d.log.Usage().Used
			d.kill()
			log := listen(&d.opt)
			c.damage(d, at)
			if c.loseIndex {
				d.loseIndex()
			} else {
				d.reopen()
			}
			want := counts{"free": crashSegments - 2, "pieces": 9, "scanned": 1, "records": 3, "torn": 0, "bad": 0, "unreadable": 0, "salvaged": 0}
			maps.Copy(want, c.want)
			for key, n := range want {
				if got := log.of("open")[0][key]; got != n {
					t.Errorf("%s=%v, want %d", key, got, n)
				}
			}
			if rebuilt := c.loseIndex || d.opt.Rebuild != RebuildIfLost; len(log.of("rebuilding the index from the device")) > 0 != rebuilt {
				t.Errorf("the log does not say whether the index was rebuilt: %v", log.all)
			}
			if u := d.log.Usage(); u.Used != used/9*want["pieces"] || int64(len(d.log.Lost())) != want["bad"] {
				t.Errorf("%+v; lost: %v", u, d.log.Lost())
			}
			for i := 0; i < 2 && want["bad"]+want["unreadable"] == 0 && d.log.Usage().Records == 9; i++ {
				if report, err := d.log.Verify(t.Context(), i); err != nil || !report.Sealed || report.Records != 6-3*i {
					t.Errorf("segment %d: %+v, %v", i, report, err)
				}
			}
		})
	}
}

// longSegment has more blocks than unreadableMax.
const longSegment = 256 * ashlar.KiB

func newLongDisk(t *testing.T) *disk {
	d := newDisk(t)
	d.log.Close()
	d.dev, d.opt.SegmentBytes = simdev.New(2*format.EndBytes+6*longSegment, 512, 1), longSegment
	d.loseIndex()
	return d
}

func TestASegmentThatCannotBeReadIsNotUsedAgain(t *testing.T) {
	d := newLongDisk(t)
	r := d.put(1, 1, 100)
	d.log.Close()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: format.EndBytes, To: format.EndBytes + longSegment})
	d.loseIndex()
	d.put(2, 1, 100)
	d.reopen()
	d.put(3, 1, 100)
	d.dev.Clear()
	d.reopen()
	d.want(r)
}

// Most of an open segment is unreadable for one run.
func TestOpenDoesNotSealOrFreeASegmentThatItCouldNotSearch(t *testing.T) {
	for _, readable := range []int64{1024, 20_000} { // nothing but the headers, or the first record too
		d := newLongDisk(t)
		all := []*Record{d.put(1, 1, 10_000), d.put(2, 1, 20_000), d.put(3, 1, 100)}
		d.kill()
		d.opt.hooks.fs = vfs.NewMem()
		d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: format.EndBytes + readable, To: format.EndBytes + longSegment - 512})
		d.reopen()
		all = append(all, d.put(4, 1, 100))
		d.dev.Clear()
		d.reopen()
		for _, r := range all {
			d.want(r)
		}
	}
}

// A run that ends cleanly, one that is killed, and a rebuild must leave the same segments.
func TestRecoverySealsASegmentAsItsWriterWould(t *testing.T) {
	type state struct {
		trailer format.Trailer
		end     uint32
		top     uint64
	}
	var want state
	for _, how := range []string{"closed", "killed", "killed, and opened twice", "killed, without the index", "closed, without the index"} {
		d := newDisk(t)
		d.log.Close()
		d.dev, d.opt.hooks.now, d.opt.hooks.random = simdev.New(crashBytes, 512, 1), func() time.Time { return time.Unix(1, 0) }, func() uint64 { return 7 }
		d.loseIndex()
		d.drop(d.put(1, 1, 5000))
		d.put(2, 1, 700)
		if strings.HasPrefix(how, "killed") {
			d.kill()
		}
		if strings.HasSuffix(how, "index") {
			d.loseIndex()
		} else {
			d.reopen()
			if strings.HasSuffix(how, "twice") {
				d.reopen()
			}
		}
		d.dev.CutKeeping(0)
		trailer, err := d.log.trailer(t.Context(), 0)
		got := state{trailer, d.log.table[0].end.Load(), d.log.table[0].top.Load()}
		if how == "closed" {
			want = got
		}
		if err != nil || got != want || got.end != trailer.End || got.top != trailer.SequenceTop || got.top != trailer.SequenceLow+2 || d.log.life(0) != trailer.Life {
			t.Errorf("%s: %v\n got %+v\nwant %+v", how, err, got, want)
		}
	}
}

func TestAFooterListsWhatTheDeviceHasLost(t *testing.T) {
	for lost := range 3 {
		d := newDisk(t)
		var all []*Record
		var sequences []uint64
		for key := range uint8(3) {
			all, sequences = append(all, d.put(key, 1, 5000)), append(sequences, d.log.Sequence())
		}
		at, end := d.place(all[lost]), d.log.table[0].end.Load()
		d.kill()
		d.dev.Rot(at-format.BatchBytes, 1024, true)
		d.reopen()
		if got := d.log.Lost(); len(got) != 1 || got[0].Key != all[lost].Key {
			t.Errorf("record %d is lost, and Open reports %v", lost, got)
		}
		if got, err := d.log.trailer(t.Context(), 0); err != nil || got.End != end || got.SequenceLow != sequences[0] || got.SequenceTop != sequences[2] {
			t.Errorf("record %d of %v is lost: %+v, %v", lost, sequences, got, err)
		}
	}
}

func TestPiecesThatAnOlderDeviceLacksAreCorruptUntilTheyAreDeleted(t *testing.T) {
	d := newDisk(t)
	kept, deleted := d.put(1, 1, 40_000), d.put(2, 1, 100)
	snapshot := d.dev.Snapshot(100)
	d.drop(deleted)
	sealed, open := d.put(3, 1, 40_000), d.put(4, 1, 40_000)
	sequence := d.log.Sequence()
	d.kill()
	d.dev = snapshot
	d.reopen()
	var lost []Key
	for _, i := range d.log.Lost() {
		lost = append(lost, i.Key)
	}
	if !slices.Equal(lost, []Key{sealed.Key, open.Key}) || d.log.SetBackFrom() < sequence-1 {
		t.Errorf("lost: %v; set back from %d, the log was at %d", lost, d.log.SetBackFrom(), sequence)
	}
	d.want(kept)
	d.wantKind(ashlar.Corrupt, open)
	d.wantKind(ashlar.NotFound, crashRecord(5, 1, 1))
	d.drop(open)
	d.wantKind(ashlar.NotFound, open)
	d.want(d.put(3, 2, 100))
}

func TestADeviceThatHasLostADeleteIsSetBack(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 100)
	snapshot := d.dev.Snapshot(100)
	d.drop(r)
	d.kill()
	d.dev = snapshot
	d.reopen()
	if d.log.SetBackFrom() == 0 || d.log.Usage().Records != 1 {
		t.Errorf("set back from %d: %+v", d.log.SetBackFrom(), d.log.Usage())
	}
}

// Generation 5 is the index's, and the greatest that it knows.
func TestWhatACrashExplainsIsNoSnapshot(t *testing.T) {
	for _, c := range []struct {
		index, device segState
		generation    uint64
		unreadable    int
		want          error
	}{
		{segSealed, segSealed, 5, 0, nil},
		{segSealed, segSealed, 6, 0, errIndexOlder},
		{segSealed, segFree, 6, 0, errIndexOlder},
		{segSealed, segSealed, 4, 0, errDeviceOlder},
		{segSealed, segOpen, 5, 0, errDeviceOlder},
		{segSealed, segOpen, 5, 1, nil},
		{segFreeing, segFree, 6, 0, nil},
		{segFreeing, segFree, 7, 0, errIndexOlder},
		{segFreeing, segOpen, 6, 0, errIndexOlder},
		{segFree, segFree, 5, 0, nil},
		{segFree, segOpen, 5, 0, nil},
		{segFree, segSealed, 5, 0, errDeviceOlder},
		{segOpen, segFree, 4, 0, nil},
		{segOpen, segSealed, 5, 0, nil},
		{segOpen, segSealed, 4, 0, errDeviceOlder},
	} {
		r := &recovery{log: &Log{table: make([]segment, 1)}, indexed: 5}
		r.log.table[0].state.Store(uint32(c.index))
		r.log.table[0].generation.Store(5)
		if got := r.compare(0, verdict{state: c.device, life: format.Life{Generation: c.generation}, unreadable: c.unreadable}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestSuspectsAreWhereASnapshotWouldShow(t *testing.T) {
	const freed = 10 // the first of those that the last run has freed
	r := &recovery{log: &Log{table: make([]segment, freed+nextFree+3)}, replayed: map[int]bool{0: true}, anchor: format.Anchor{GenerationMin: 100}}
	r.holdings = make([]holdings, len(r.log.table))
	for i, s := range []struct {
		state           segState
		generation, top uint64
		holdings
	}{
		{segSealed, 99, 99, holdings{}}, // replayed
		{segSealed, 1, 1, holdings{pieces: true}},
		{segSealed, 2, 2, holdings{}},
		{segSealed, 3, 3, holdings{pieces: true, copies: true}},
		{segSealed, 9, 4, holdings{pieces: true}},
		{segSealed, 5, 9, holdings{pieces: true}},
		{segFreeing, 6, 6, holdings{}},
	} {
		r.log.table[i].state.Store(uint32(s.state))
		r.log.table[i].generation.Store(s.generation)
		r.log.table[i].top.Store(s.top)
		r.holdings[i] = s.holdings
	}
	want := []int{2, 3, 4, 5, 6}
	for n := range nextFree + 1 { // the one that was freed first is taken last
		i := freed + (n+2)%(nextFree+1)
		r.log.table[i].generation.Store(uint64(100 + n))
		if n > 0 {
			want = append(want, i)
		}
	}
	slices.Sort(want)
	if !slices.Equal(r.suspects(), want) {
		t.Errorf("\n got %v\nwant %v", r.suspects(), want)
	}
	for i := freed; i < len(r.log.table); i++ {
		r.log.table[i].generation.Store(0)
	}
	r.log.table[len(r.log.table)-1].generation.Store(100)
	if got := r.suspects(); len(got) != 5+nextFree || got[5] != 7 || got[len(got)-1] != len(r.log.table)-1 {
		t.Errorf("with one freed segment: %v", got)
	}
}

func TestARebuildReportsItsProgressNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 50
		var told []int
		r := &recovery{log: &Log{opt: Options{Progress: func(done, _ int) { told = append(told, done) }}}}
		log, tell := listen(&r.log.opt), r.teller(total)
		for done := 1; done <= total; done++ {
			time.Sleep(tellEvery / 2)
			tell(done)
		}
		// At the first step after each interval, and at the end.
		if logged := log.of("rebuilding the index"); len(told) != total/3+1 || told[1] != 6 || len(logged) != 2 || logged[1]["segment"] != int64(42) {
			t.Errorf("told %v, logged %v", told, logged)
		}
	})
	d := newDisk(t)
	var last [2]int
	d.opt.Progress = func(done, total int) { last = [2]int{done, total} }
	d.loseIndex()
	if last != [2]int{crashSegments, crashSegments} {
		t.Errorf("the last report is %v", last)
	}
}

func TestASegmentOfManyRecordsIsRebuiltInSeveralBatches(t *testing.T) {
	d := newDisk(t)
	d.log.Close()
	d.dev, d.opt.SegmentBytes, d.opt.IOTimeout = simdev.New(8*ashlar.MiB, 512, 1), ashlar.MiB, time.Hour
	d.loseIndex()
	var appends sync.WaitGroup
	for n := range enterMax + 1 {
		appends.Go(func() {
			if err := d.log.Append(t.Context(), &Record{Key: Key{Stripe: ashlar.StripeID{byte(n), byte(n >> 8)}}}); err != nil {
				t.Error(err)
			}
		})
	}
	appends.Wait()
	d.loseIndex()
	d.opt.Progress = func(int, int) { t.Error("the rebuilt index is not used") }
	d.reopen()
	if d.log.Usage().Records != enterMax+1 {
		t.Errorf("%+v", d.log.Usage())
	}
}
