package stripe

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// withFullDisks runs a test on 4+2 in virtual time. Disks 0 to 5 are the positions, and disk n is in zone n%3.
func withFullDisks(t *testing.T, name string, disks int, test func(*testing.T, *cluster)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			test(t, newCluster(t, disks, codes(ashlar.Code{K: 4, M: 2}, ashlar.Code{K: 1, M: 2})))
		})
	})
}

// put writes an object of one stripe, and returns the disks that have a piece in the end.
func (k *cluster) put(t *testing.T, ack wire.Ack, size int) (holders []int, took time.Duration, err error) {
	for _, d := range k.disks {
		clear(d.pieces)
	}
	began := time.Now()
	_, err = k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: int64(size), Ack: ack}, bytes.NewReader(make([]byte, size)))
	took = time.Since(began)
	time.Sleep(time.Minute)
	synctest.Wait()
	for n, d := range k.disks {
		for range d.pieces {
			holders = append(holders, n)
		}
	}
	return holders, took, err
}

func slowly(f fault) fault {
	f.gate = func() { time.Sleep(time.Second) }
	return f
}

func (k *cluster) nearlyFull(disks ...int) {
	k.edit(func(m *topology.Map) {
		for _, n := range disks {
			m.Disks[n].NearlyFull = true
		}
	})
}

func TestEachPieceForAFullDiskIsHandedOffOrTheWriteIsRejected(t *testing.T) {
	for name, c := range map[string]struct {
		disks, size int
		full, want  []int // want is nil for a rejection
	}{
		"one disk":                  {9, ashlar.MiB, []int{1}, []int{0, 2, 3, 4, 5, 7}},
		"all positions":             {12, ashlar.MiB, []int{0, 1, 2, 3, 4, 5}, []int{6, 7, 8, 9, 10, 11}},
		"a handoff disk too":        {12, ashlar.MiB, []int{1, 7}, []int{0, 2, 3, 4, 5, 10}},
		"no other disk":             {6, ashlar.MiB, []int{5}, nil},
		"one disk too few":          {11, ashlar.MiB, []int{0, 1, 2, 3, 4, 5}, nil},
		"space only in other zones": {9, ashlar.MiB, []int{1, 7}, nil},
		"a copy":                    {6, 1000, []int{2}, []int{0, 1, 5}},
		"no zone for a copy":        {6, 1000, []int{2, 5}, nil},
	} {
		withFullDisks(t, name, c.disks, func(t *testing.T, k *cluster) {
			k.nearlyFull(c.full...)
			for _, n := range c.full {
				k.disks[n].set(slowly(fault{full: true})) // the others have reached their quorum by then
			}
			for _, ack := range []wire.Ack{wire.AckQuorum, wire.AckFast, wire.AckAll} {
				got, _, err := k.put(t, ack, c.size)
				if !slices.Equal(got, c.want) || ashlar.Is(err, ashlar.Full) != (c.want == nil) || (err == nil) == (c.want == nil) {
					t.Errorf("ack %v: pieces are on %v, want %v: %v", ack, got, c.want, err)
				}
			}
		})
	}
}

func TestADiskThatIsFullWithoutWarning(t *testing.T) {
	withFullDisks(t, "has its piece handed off after the quorum", 9, func(t *testing.T, k *cluster) {
		k.disks[1].set(slowly(fault{full: true}))
		if got, took, err := k.put(t, wire.AckQuorum, ashlar.MiB); err != nil || took > 0 || !slices.Equal(got, []int{0, 2, 3, 4, 5, 7}) {
			t.Errorf("after %v: pieces are on %v: %v", took, got, err)
		}
	})
	withFullDisks(t, "fails an upload that has not ended", 6, func(t *testing.T, k *cluster) {
		k.disks[1].set(slowly(fault{full: true}))
		r, w := io.Pipe()
		go func() {
			_, _ = w.Write(make([]byte, 4*ashlar.MiB)) // the upload reads it
			time.Sleep(2 * time.Second)
			k.disks[1].set(fault{})
			_, _ = w.Write([]byte{1})
			w.Close()
		}()
		if _, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: 4*ashlar.MiB + 1}, r); !ashlar.Is(err, ashlar.Full) {
			t.Errorf("got %v", err)
		}
	})
}

func TestOfflineAndSlowDisksFailNoWrite(t *testing.T) {
	for name, c := range map[string]struct {
		disks  int
		faults map[int]fault
		pieces int
	}{
		"a dead disk":                      {6, map[int]fault{0: {dead: true}}, 5},
		"a hung disk":                      {6, map[int]fault{0: {hang: true}}, 5},
		"a slow disk":                      {6, map[int]fault{0: slowly(fault{})}, 6},
		"a hung handoff disk":              {7, map[int]fault{0: {full: true}, 6: {hang: true}}, 5},
		"a dead disk beside a full one":    {7, map[int]fault{0: slowly(fault{full: true}), 1: {dead: true}}, 5},
		"an outage takes the suitable one": {8, map[int]fault{0: slowly(fault{full: true}), 1: {dead: true}, 3: {dead: true}}, 5},
	} {
		withFullDisks(t, name, c.disks, func(t *testing.T, k *cluster) {
			k.nearlyFull(0, 1, 2, 3, 4, 5)
			if c.disks == 8 {
				k.edit(func(m *topology.Map) { m.Disks[7].LastResort = true }) // so the outage takes disk 6
			}
			for n, f := range c.faults {
				k.disks[n].set(f)
			}
			for _, limit := range []time.Duration{2 * DefaultStragglerTimeout, time.Second} { // only one write waits for a hung disk
				if got, took, err := k.put(t, wire.AckQuorum, ashlar.MiB); err != nil || took > limit || len(got) != c.pieces {
					t.Errorf("after %v: pieces are on %v: %v", took, got, err)
				}
			}
		})
	}
}

func TestWritesWaitForAFullDiskThatCompactsInVain(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.nearlyFull(0)
		k.disks[0].set(fault{full: true, gate: func() { time.Sleep(6 * time.Second) }})
		if got, _, err := k.put(t, wire.AckQuorum, ashlar.MiB); !ashlar.Is(err, ashlar.Full) {
			t.Errorf("pieces are on %v: %v", got, err)
		}
	})
}

func TestWritesWaitAgainForADiskThatResponds(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.nearlyFull(0)
		for i, f := range []fault{{hang: true}, {}, slowly(fault{full: true})} {
			k.disks[0].set(f)
			if _, _, err := k.put(t, wire.AckQuorum, ashlar.MiB); (err != nil) != f.full {
				t.Errorf("write %d: %v", i, err)
			}
		}
	})
}

// Deletes need the journal.
func TestTheJournalNeedsOnlyAQuorumOfDisksWithSpace(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.nearlyFull(0)
		k.disks[0].set(fault{full: true})
		s := ashlar.Extent{Write: ashlar.JournalWrite, Bytes: 1000, StripeBytes: ashlar.MiB, Large: ashlar.Code{K: 4, M: 2}}.Stripe(ashlar.JournalBucket(), "j", 0)
		if err := k.c.WriteJournal(t.Context(), s, ashlar.Owner{}, make([]byte, 1000), k.mem.Write); err != nil || k.stored() != 5 {
			t.Errorf("%d pieces are stored: %v", k.stored(), err)
		}
	})
}

func TestAnOutageRelaxesTheSpreadOnlyIfItCostsASuitableDisk(t *testing.T) {
	for name, c := range map[string]struct {
		full, offline []int
		accepted      bool
	}{
		"a full zone":                   {[]int{0, 3, 6, 9}, nil, false},
		"the suitable disk is offline":  {[]int{0, 6}, []int{9}, true},
		"one such disk for two pieces":  {[]int{0, 3, 6}, []int{9}, false},
		"the offline disk is also full": {[]int{0, 6, 9}, []int{9}, false},
	} {
		withFullDisks(t, name, 18, func(t *testing.T, k *cluster) {
			full := append([]int{12, 15}, c.full...)
			k.nearlyFull(full...)
			for _, n := range full {
				k.disks[n].set(slowly(fault{full: true}))
			}
			for _, n := range c.offline {
				k.edit(func(m *topology.Map) { m.Hosts[n].State = topology.HostDown })
			}
			k.disks[1].set(fault{dead: true})
			k.disks[4].set(fault{dead: true})
			got, _, err := k.put(t, wire.AckQuorum, ashlar.MiB)
			if (err == nil) != c.accepted {
				t.Errorf("pieces are on %v: %v", got, err)
			}
		})
	}
}

func TestADeleteSearchesOnlyIfANearlyFullPositionLacksItsPiece(t *testing.T) {
	for name, c := range map[string]struct {
		nearlyFull, full bool
		looks            int64 // at the position, and at another disk
	}{
		"with space":  {false, false, 0},
		"nearly full": {true, false, 1},
		"handed off":  {true, true, 3},
	} {
		withFullDisks(t, name, 9, func(t *testing.T, k *cluster) {
			if c.nearlyFull {
				k.nearlyFull(1)
			}
			k.disks[1].set(fault{full: c.full})
			kept, deleted := randomBytes(ashlar.MiB, 1), k.write(t, "deleted", randomBytes(ashlar.MiB, 2))
			keptExtent := k.write(t, "kept", kept)
			synctest.Wait()
			err := k.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "deleted", []ashlar.Extent{deleted})
			if looks := k.disks[1].looks.Load() + k.disks[8].looks.Load(); err != nil || k.stored() != 6 || looks != c.looks {
				t.Errorf("%d pieces are left after %d lookups: %v", k.stored(), looks, err)
			}
			k.mustRead(t, "kept", kept, 0, len(kept), keptExtent)
		})
	}
}

func TestAWriteWithoutASpareLearnsOfAFullDiskThatTheMapDoesNotName(t *testing.T) {
	for name, c := range map[string]struct {
		disks, size, full int
		want              []int // nil for a rejection
	}{
		"no other disk":           {6, ashlar.MiB, 5, nil},
		"only in the other zones": {8, ashlar.MiB, 5, nil},
		"no zone for a copy":      {5, 1000, 2, nil},
		"with a spare":            {9, ashlar.MiB, 5, []int{0, 1, 2, 3, 4, 8}},
	} {
		withFullDisks(t, name, c.disks, func(t *testing.T, k *cluster) {
			k.disks[c.full].set(fault{full: true, gate: func() { time.Sleep(lingerMin / 2) }})
			got, took, err := k.put(t, wire.AckFast, c.size)
			if !slices.Equal(got, c.want) || ashlar.Is(err, ashlar.Full) != (c.want == nil) || c.want != nil && took > 0 {
				t.Errorf("after %v: pieces are on %v: %v", took, got, err)
			}
		})
	}
}

func TestAWriterRemembersADiskThatWasSlowToSayFull(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.disks[1].set(slowly(fault{full: true}))
		_, _, _ = k.put(t, wire.AckQuorum, ashlar.MiB) // this one cannot tell it from a slow disk
		if got, _, err := k.put(t, wire.AckQuorum, ashlar.MiB); !ashlar.Is(err, ashlar.Full) || len(got) > 0 {
			t.Errorf("pieces are on %v: %v", got, err)
		}
	})
}

func TestASlowDiskWithoutASpareDelaysOneWriteByAMoment(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.disks[1].set(fault{hang: true})
		for _, want := range []time.Duration{lingerMin, 0, 0} {
			began := time.Now()
			k.write(t, "k", make([]byte, ashlar.MiB))
			if took := time.Since(began); took != want {
				t.Errorf("a write took %v, want %v", took, want)
			}
		}
	})
}

func TestRepairLearnsWhichDiskHasAPieceForAFullOne(t *testing.T) {
	withWriter(t, 24, 64*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		k.nearlyFull(1)
		k.disks[1].set(fault{full: true})
		g.put(t, wire.AckQuorum, randomBytes(testStripe, 1))
		if _, err := g.hosts[1].WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: testStripe}, bytes.NewReader(make([]byte, testStripe))); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		k.mu.Lock()
		defer k.mu.Unlock()
		if len(k.missed) != 2 {
			t.Fatalf("reports: %+v", k.missed)
		}
		for _, miss := range k.missed {
			id, _ := miss.HandedOff.Disk(1)
			if disk, n := k.m.Load().DiskByID(id); disk == nil || k.disks[n].pieces[miss.PieceID] == nil {
				t.Errorf("piece %v is reported on %v", miss.PieceID, id)
			}
		}
	})
}
