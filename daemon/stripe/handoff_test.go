package stripe

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
)

// zone sets the state of the hosts of one of the three zones.
func (k *cluster) zone(name string, state topology.HostState) {
	k.edit(func(m *topology.Map) {
		for i := range m.Hosts {
			if m.Hosts[i].Zone == name {
				m.Hosts[i].State = state
			}
		}
	})
}

// TestWritesContinueWithoutAZone and what is acknowledged meanwhile survives any disk more.
func TestWritesContinueWithoutAZone(t *testing.T) {
	for _, c := range []struct {
		code  ashlar.Code
		disks int
	}{{ashlar.Code{K: 8, M: 4}, 24}, {ashlar.Code{K: 4, M: 2}, 12}, {ashlar.Code{K: 4, M: 2}, 24}, {ashlar.Code{K: 4, M: 8}, 24}} {
		t.Run(fmt.Sprint(c.code, " on ", c.disks), func(t *testing.T) {
			t.Parallel()
			k := newCluster(t, c.disks, codes(c.code, ashlar.Code{K: 1, M: 2}))
			k.zone("z1", topology.HostDown)
			data, small := randomBytes(5_000_000, 1), randomBytes(1000, 2)
			ext, extSmall := k.write(t, "k", data), k.write(t, "small", small)
			k.close() // all pieces have landed
			if n, want := k.stored(), 2*max(c.code.Quorum(), c.code.Pieces()*2/3)+2; n != want {
				t.Errorf("%d pieces are stored, want %d", n, want)
			}
			if n, want := len(k.missed), 2*c.code.Pieces()+3-k.stored(); n != want {
				t.Errorf("%d pieces are reported, %d are nowhere", n, want)
			}
			all := func(when string) {
				t.Helper()
				if err := k.compare("k", data, 0, len(data), ext); err != nil {
					t.Errorf("%s: %v", when, err)
				}
				if err := k.compare("small", small, 0, len(small), extSmall); err != nil {
					t.Errorf("%s: %v", when, err)
				}
			}
			k.c = New(k.c.cfg) // which can search
			defer k.close()
			all("without a zone")
			for i := 0; i < len(k.disks); i += racetest.Scaled(1, 7) {
				state := k.m.Load().Disks[i].State
				k.edit(func(m *topology.Map) { m.Disks[i].State = topology.DiskFailed })
				all(fmt.Sprint("without a zone and disk ", i))
				k.edit(func(m *topology.Map) { m.Disks[i].State = state })
			}
			k.zone("z1", topology.HostUp)
			all("with all disks back")
		})
	}
}

// TestTooFewDisksInAllAreRejectedAtOnce: no piece shares a disk with another one.
func TestTooFewDisksInAllAreRejectedAtOnce(t *testing.T) {
	k := newCluster(t, 12)
	k.zone("z1", topology.HostDown)
	r := &countingReader{}
	if _, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: 1_000_000}, r); !ashlar.Is(err, ashlar.Unavailable) || r.n != 0 {
		t.Errorf("8 of 12 disks: %v after %d reads", err, r.n)
	}
}

// TestHandoffDisksForWhatFails: positions and handoff disks that fail, are full, or hang are followed by
// others, and a failed upload leaves nothing on them.
func TestHandoffDisksForWhatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 20, func(_ *topology.Settings, c *Config) { c.StragglerTimeout = 50 * time.Millisecond })
		k.disks[0].set(fault{dead: true})
		k.disks[5].set(fault{full: true})
		k.disks[6].set(fault{hang: true})
		k.disks[7].set(fault{hang: true})
		for i, f := range []fault{{dead: true}, {full: true}, {hang: true}} {
			k.disks[12+i].set(f)
		}
		begin := time.Now()
		data := randomBytes(9_000_000, 1)
		ext := k.write(t, "k", data)
		if took := time.Since(begin); took > 10*time.Second { // the deadline of a piece is later
			t.Errorf("it took %v", took)
		}
		k.mustRead(t, "k", data, 0, len(data), ext)
		for _, i := range []int{6, 7, 12, 13, 14, 15, 16, 17, 18, 19} {
			k.disks[i].set(fault{full: true})
		}
		if _, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k2", Bytes: 9_000_000}, bytes.NewReader(data)); !ashlar.Is(err, ashlar.Full) {
			t.Errorf("with eight disks that take pieces: %v", err)
		}

		k = newCluster(t, 24)
		k.zone("z2", topology.HostDown)
		if _, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: 9_000_001}, bytes.NewReader(data)); !ashlar.Is(err, ashlar.Invalid) {
			t.Fatalf("a short body: %v", err)
		}
		k.close()
		if n := k.stored(); n != 0 {
			t.Errorf("%d pieces of a failed upload are left", n)
		}
	})
}

// TestHandoffDisksAreSpread over hosts and zones, and differ from stripe to stripe.
func TestHandoffDisksAreSpread(t *testing.T) {
	k := newCluster(t, 24)
	k.edit(func(m *topology.Map) {
		for i := range m.Disks { // two disks a host
			m.Disks[i].Host = ashlar.HostID(i/2 + 1)
		}
		m.Disks[16].State = topology.DiskFailed
		m.Disks[17].Drain = true
	})
	used := map[topology.DiskNum]int{}
	for i := range 200 {
		f := &flight{m: k.m.Load(), stripe: ashlar.Stripe{ID: ashlar.StripeID{byte(i), 1}, Code: ashlar.Code{K: 8, M: 4}}, states: make([]pieceState, 12)}
		for n := range 10 {
			f.states[n] = pieceState{on: topology.DiskNum(n), stored: true}
		} // four in each of two zones, two in z2
		hosts := map[ashlar.HostID]bool{}
		for piece := 10; piece < 12; piece++ {
			n, ok := f.nextHandoffDisk(piece)
			if !ok || n < 12 || f.m.Disks[n].Drain || hosts[f.m.Disks[n].Host] || piece == 10 && f.m.Zone(n) != "z2" {
				t.Fatalf("handoff disk %d, %v", n, ok)
			}
			hosts[f.m.Disks[n].Host] = true
			f.states[piece] = pieceState{on: n, stored: true}
			used[n]++
		}
	}
	for _, n := range []topology.DiskNum{12, 13, 14, 15, 18, 19, 20, 21} {
		if used[n] == 0 { // the others of z2 are always first
			t.Errorf("disk %d never stood in", n)
		}
	}
}

func TestEveryPieceAwayFromItsPositionIsReported(t *testing.T) {
	handedOff := make(chan Missed, ashlar.PiecesMax)
	k := newCluster(t, 24, func(_ *topology.Settings, c *Config) { c.HandedOff = func(m Missed) { handedOff <- m } })
	k.zone("z1", topology.HostDown)
	data := randomBytes(1_000_000, 1)
	if _, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: int64(len(data)), Ack: wire.AckAll}, bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
	k.close()
	if len(handedOff) != 4 || len(k.missed) != 0 {
		t.Fatalf("4 pieces are on handoff disks: %d reported so, %d as missing", len(handedOff), len(k.missed))
	}
	for range 4 {
		if m := <-handedOff; k.m.Load().Seat(m.Stripe, int(m.Index)).Live {
			t.Errorf("piece %d is at its position", m.Index)
		}
	}
}

func TestEmptiedDisksTakeNoHandoffs(t *testing.T) {
	m := newCluster(t, 24).m.Load().Clone()
	m.Groups = []topology.Group{{Disks: m.Groups[0].Disks[:12]}}
	m.Settings.GroupBits = 0
	for n := range m.Disks {
		m.Disks[n].Drain = !slices.Contains(m.Groups[0].Disks, topology.DiskNum(n))
	}
	next := func() (topology.DiskNum, bool) {
		return (&flight{m: m, stripe: ashlar.Stripe{Code: m.Settings.Large}, states: make([]pieceState, len(m.Groups[0].Disks))}).nextHandoffDisk(0)
	}
	if n, ok := next(); ok {
		t.Errorf("disk %d is safe to pull, and takes a piece", n)
	}
	last := topology.DiskNum(slices.IndexFunc(m.Disks, func(d topology.Disk) bool { return d.Drain }))
	m.Groups[0].Fills = []topology.Fill{{From: last}}
	if n, ok := next(); !ok || n != last {
		t.Errorf("disk %d is still in use, but the handoff is %d, %t", last, n, ok)
	}
}

// Only host 1 is in the process, and its disk is full. The handoff disk verifies the sum.
func TestALocalPieceIsSummedWhenItLeavesTheProcess(t *testing.T) {
	k := newCluster(t, 13, func(_ *topology.Settings, c *Config) { c.LocalInProcess = true })
	k.edit(func(m *topology.Map) { m.Groups[0].Disks = m.Groups[0].Disks[:12] })
	k.disks[0].set(fault{full: true})
	data := randomBytes(200_000, 1)
	req := wire.WriteRequest{Key: "k", Bytes: int64(len(data)), Ack: wire.AckAll}
	if _, err := k.c.WriteStripes(t.Context(), req, bytes.NewReader(data)); err != nil || k.stored() != 12 {
		t.Errorf("%d pieces are stored: %v", k.stored(), err)
	}
}
