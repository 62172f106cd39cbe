package stripe

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// addCold adds a class with 2+1 on disks 3 to 5, and two copies of small objects on disks 6 and 7.
func addCold(m *topology.Map) {
	large, small := ashlar.Code{K: 2, M: 1}, ashlar.Code{K: 1, M: 1}
	m.SetTable(1, topology.Table{Class: "COLD", Large: large, Small: small, SmallMax: 1000, StripeBytes: 64 * ashlar.KiB})
	m.SetTable(2, topology.Table{Class: "COLD", ForSmall: true, Large: small, Small: small})
	m.Groups = append(m.Groups, topology.Group{Disks: []topology.DiskNum{3, 4, 5}}, topology.Group{Disks: []topology.DiskNum{6, 7}})
}

func TestClassChoosesCodeAndDisks(t *testing.T) {
	k := newCluster(t, 12)
	k.edit(addCold)
	s := networked(t, k, func(id ashlar.HostID) wire.Pieces { return k.hosts[id] })
	for _, c := range []struct {
		class  string
		bytes  int
		pieces string // on each disk
	}{
		{"COLD", 1000, "[0 0 0 0 0 0 1 1 0 0 0 0]"},
		{"COLD", 1001, "[0 0 0 1 1 1 0 0 0 0 0 0]"},
		{"COLD", 128*ashlar.KiB + 5, "[0 0 0 3 3 2 0 0 0 0 0 0]"},
		{"not defined", 5, "[1 1 1 0 0 0 0 0 0 0 0 0]"},
	} {
		for _, announced := range []int64{int64(c.bytes), -1} {
			data := randomBytes(c.bytes, 1)
			e, err := s.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: announced, Class: c.class, Ack: wire.AckAll}, bytes.NewReader(data))
			if err != nil {
				t.Fatal(err)
			}
			var pieces []int
			for _, d := range k.disks {
				d.mu.Lock()
				pieces = append(pieces, len(d.pieces))
				d.mu.Unlock()
			}
			class, _ := k.m.Load().Class(c.class)
			other := class
			other.Large.M, other.Small.M = 5, 5
			if fmt.Sprint(pieces) != c.pieces || !class.Holds(e) || other.Holds(e) {
				t.Errorf("%+v, announced as %d: pieces %v of extent %+v", c, announced, pieces, e)
			}
			r, err := s.ReadStripes(t.Context(), wire.ReadRequest{Key: "k", Extents: []ashlar.Extent{e}, Length: e.Bytes})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(r); r.Close() != nil || err != nil || !bytes.Equal(got, data) {
				t.Errorf("%+v: read %d bytes: %v", c, len(got), err)
			}
			if err := s.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{e}); err != nil || k.stored() != 0 {
				t.Fatalf("%+v: %d pieces are left: %v", c, k.stored(), err)
			}
		}
	}
}

// behind makes the coordinator see an old map once more.
func (k *cluster) behind(old *topology.Map) {
	k.close()
	cfg, stale := k.c.cfg, make(chan *topology.Map, 1)
	stale <- old
	cfg.Maps = func() *topology.Map {
		select {
		case m := <-stale:
			return m
		default:
			return k.m.Load()
		}
	}
	k.c = New(cfg)
}

func TestCoordinatorWaitsForTheMapWithTheClass(t *testing.T) {
	k := newCluster(t, 12)
	old, data := k.m.Load(), randomBytes(5000, 1)
	k.edit(addCold)
	k.behind(old)
	e, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: 5000, Class: "COLD", Epoch: k.m.Load().Epoch}, bytes.NewReader(data))
	if err != nil || e.Table != 1 {
		t.Fatalf("%+v, %v", e, err)
	}
	k.behind(old)
	if m, err := k.c.mapFor(t.Context(), e.Stripe(ashlar.BucketID{}, "k", 0)); err != nil || m.Epoch == old.Epoch {
		t.Errorf("a read uses the map without the table (%v)", err)
	}
}

func TestUploadEndsWhenItsGroupsGetNarrower(t *testing.T) {
	k := newCluster(t, 12)
	old := k.m.Load()
	k.edit(func(m *topology.Map) {
		m.Settings.Large, m.Groups[0].Disks = ashlar.Code{K: 4, M: 2}, m.Groups[0].Disks[:6]
	})
	k.behind(old)
	_, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: ashlar.MiB}, bytes.NewReader(make([]byte, ashlar.MiB)))
	if !ashlar.Is(err, ashlar.Unavailable) || k.stored() != 0 {
		t.Errorf("%d pieces are stored: %v", k.stored(), err)
	}
}

// The trash keeps a row while a disk is offline, and the code may be retired meanwhile.
func TestDeleteSucceedsAfterTheGroupsGotNarrower(t *testing.T) {
	k := newCluster(t, 12)
	e := k.write(t, "k", randomBytes(ashlar.MiB, 1))
	k.settled(t, 12)
	k.edit(func(m *topology.Map) { m.Groups[0].Disks = m.Groups[0].Disks[:6] })
	if err := k.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{e}); err != nil || k.stored() != 6 {
		t.Errorf("%d pieces are left: %v", k.stored(), err)
	}
}

// onRead is an empty reader with a side effect.
type onRead func()

func (f onRead) Read([]byte) (int, error) { f(); return 0, io.EOF }

func TestSlowUploadFailsWithARetiredCode(t *testing.T) {
	k := newCluster(t, 12)
	retire := onRead(func() {
		k.edit(func(m *topology.Map) {
			m.Settings.Large, m.Groups[0].Disks = ashlar.Code{K: 4, M: 2}, m.Groups[0].Disks[:6]
		})
	})
	body := io.MultiReader(retire, bytes.NewReader(make([]byte, ashlar.MiB)))
	if e, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: ashlar.MiB}, body); !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("acknowledged with %v: %v", e.Large, err)
	}
}

func TestStripesShrinkToFitTheMemory(t *testing.T) {
	large, data := ashlar.Code{K: 2, M: 2}, randomBytes(5*ashlar.MiB, 1)
	for _, smallMax := range []uint32{0, 3 * ashlar.MiB} {
		k := newCluster(t, 4, codes(large, ashlar.Code{K: 1, M: 2}), func(s *topology.Settings, c *Config) {
			s.SmallMax, c.Memory = smallMax, NewMemory(buffer.NewPool(), 16*ashlar.MiB) // 7.5 MiB for stripes of 8 MiB
		})
		for _, announced := range []int64{int64(len(data)), -1} {
			e, err := k.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: announced}, bytes.NewReader(data))
			if class, _ := k.m.Load().Class(""); err != nil || e.StripeBytes != 2*ashlar.MiB || !class.Holds(e) || e.Stripe(ashlar.BucketID{}, "k", 0).Code != large {
				t.Fatalf("announced as %d: %+v, %v", announced, e, err)
			}
			k.mustRead(t, "k", data, 0, len(data), e)
		}
	}
}

func TestWriteWithoutHandoffNeedsItsOwnDisks(t *testing.T) {
	k := newCluster(t, 14)
	k.disks[3].set(fault{full: true})
	s := networked(t, k, func(id ashlar.HostID) wire.Pieces { return k.hosts[id] })
	for _, noHandoff := range []bool{true, false} {
		req := wire.WriteRequest{Key: "k", Bytes: ashlar.MiB, Ack: wire.AckAll, NoHandoff: noHandoff}
		if _, err := s.WriteStripes(t.Context(), req, bytes.NewReader(make([]byte, req.Bytes))); ashlar.Is(err, ashlar.Full) != noHandoff || (err != nil) != noHandoff {
			t.Errorf("without handoff %t: %v", noHandoff, err)
		}
	}
}

func TestDeleteUnderAMapFromBeforeTheWidening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 12)
		wide := k.m.Load().Groups[0].Disks
		e := k.write(t, "k", randomBytes(ashlar.MiB, 1))
		k.settled(t, 12)
		k.edit(func(m *topology.Map) { m.Groups[0].Disks = wide[:6] })
		k.disks[0].set(fault{stale: true})
		time.AfterFunc(time.Second, func() {
			k.disks[0].set(fault{})
			k.edit(func(m *topology.Map) { m.Groups[0].Disks = wide })
		})
		if err := k.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{e}); err != nil || k.stored() != 0 {
			t.Errorf("%d pieces are left: %v", k.stored(), err)
		}
	})
}
