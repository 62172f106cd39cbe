package inspect_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/segment"
	"ashlar/segment/segmenttest"
	"ashlar/tools/inspect"
)

const (
	verifyDisks   = 5
	verifyStripes = 200
)

// wall is a few disks of a cluster with stripes of 2+2: piece i of stripe n lies on disk
// (n + i) mod 5.
type wall struct {
	*testing.T
	paths []string
	logs  []*segment.Log
	disks []*diskmgr.Disk
}

func newWall(t *testing.T) *wall {
	t.Helper()
	w := &wall{T: t}
	for n := range verifyDisks {
		path := filepath.Join(t.TempDir(), "disk")
		if err := blockdev.Create(path, 36*ashlar.MiB, true); err != nil {
			t.Fatal(err)
		}
		disk, err := diskmgr.Claim(t.Context(), path, diskmgr.ClaimOptions{
			OpenOptions: diskmgr.OpenOptions{Cluster: ashlar.ClusterID{0xc1}}, ClusterName: "prod", Name: fmt.Sprintf("b1/d%02d", n),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { disk.Close() })
		l, err := segment.Open(t.Context(), disk.Device(), segment.Options{
			Disk: disk.Label().Disk, IndexDir: t.TempDir(), SegmentBytes: disk.Label().Geometry.SegmentBytes, Writers: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		w.paths, w.logs, w.disks = append(w.paths, path), append(w.logs, l), append(w.disks, disk)
	}
	return w
}

// record is piece i of stripe n.
func (w *wall) record(n, i int) *segment.Record {
	r := segmenttest.Piece(uint64(n+1), 3000+n*50)
	r.Code, r.Piece = ashlar.Code{K: 2, M: 2}, uint8(i)
	binary.BigEndian.PutUint64(r.Stripe[:], uint64(n+1)*0x9e3779b97f4a7c15)
	return r
}

func (w *wall) put(n, i, disk int) {
	w.Helper()
	if err := w.logs[disk%verifyDisks].Append(w.Context(), w.record(n, i)); err != nil {
		w.Fatal(err)
	}
}

func (w *wall) drop(n int, pieces ...int) {
	w.Helper()
	for _, i := range pieces {
		if err := w.logs[(n+i)%verifyDisks].Delete(w.Context(), w.record(n, i).Key); err != nil {
			w.Fatal(err)
		}
	}
}

// flip changes a bit in the data of a piece.
func (w *wall) flip(n, i int) {
	w.Helper()
	path := w.paths[(n+i)%verifyDisks]
	b, err := os.ReadFile(path)
	if err != nil {
		w.Fatal(err)
	}
	at := bytes.Index(b, w.record(n, i).Data[100:200])
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt([]byte{b[at] ^ 1}, int64(at))
		f.Close()
	}
	if err != nil {
		w.Fatal(err)
	}
}

func (w *wall) verify(opt inspect.VerifyOptions, paths ...string) *inspect.Verification {
	opt.Settle = time.Millisecond // nobody writes
	w.Helper()
	v, err := inspect.Verify(w.Context(), paths, opt)
	if err != nil {
		w.Fatal(err)
	}
	return v
}

// TestVerify plants one of each kind of damage among stripes that are intact, and looks at the disks
// in use, then closed, and with memory for a few records.
func TestVerify(t *testing.T) {
	w := newWall(t)
	for n := range verifyStripes {
		for i := range 4 {
			w.put(n, i, n+i)
		}
	}
	v := w.verify(inspect.VerifyOptions{}, w.paths...)
	if v.Verdict != inspect.Whole || v.Stripes != verifyStripes || v.Pieces != 4*verifyStripes || v.Codes[0].Have[4] != verifyStripes {
		t.Fatalf("all is there: %+v", v)
	}
	w.drop(1, 0, 1, 2, 3) // deleted
	w.drop(2, 0)
	w.drop(3, 0, 1)
	w.drop(4, 0, 1, 2)
	w.drop(5, 1, 2, 3) // left over, says whoever knows the rows
	w.put(6, 0, 6+4)   // there twice
	w.put(7, 0, 7)     // written again in its place
	w.flip(8, 3)
	leftover := w.record(5, 0)
	refers := func(_ context.Context, all []inspect.Stripe) ([]bool, error) {
		var yes []bool
		for _, s := range all {
			if n := binary.BigEndian.Uint64(s.ID[8:]); s.Key != fmt.Sprintf("key/%d", n) || s.Bucket != [16]byte{byte(n), 1} {
				t.Errorf("the owner of stripe %d is %+v", n, s)
			}
			yes = append(yes, s.ID != leftover.Stripe)
		}
		return yes, nil
	}
	check := func(when string, opt inspect.VerifyOptions) {
		t.Helper()
		v := w.verify(opt, w.paths...)
		lost, unknown, leftover, keys := uint64(1), uint64(0), uint64(1), []string{"key/4", "key/5"}
		if opt.Refers == nil {
			lost, unknown, leftover, keys = 0, 2, 0, append(keys, "key/6")
		}
		have := []uint64{0, 1 + unknown/2, 1, 2, verifyStripes - 6}
		var named []string
		for _, o := range v.Objects {
			named = append(named, o.Key)
		}
		slices.Sort(named)
		if v.Verdict != inspect.Lost || !slices.Equal(v.Codes[0].Have, have) || v.Lacking != 4+unknown/2 || v.AtRisk != 1 ||
			v.Lost != lost || v.Unknown != unknown || v.Leftover != leftover || v.Damaged != 1 || v.DamagedOn["b1/d01"] != 1 || v.Twice != 1 || !slices.Equal(named, keys) {
			t.Errorf("%s: %+v", when, v)
		}
		at := slices.IndexFunc(v.Incomplete, func(i inspect.Incomplete) bool { return i.Stripe == w.record(3, 0).Stripe.String() })
		if len(v.Incomplete) != int(v.Lacking) || at < 0 || !slices.Equal(v.Incomplete[at].Missing, []int{0, 1}) {
			t.Errorf("%s: stripes that lack pieces are %+v", when, v.Incomplete)
		}
		var out strings.Builder
		if err := v.Render(&out); err != nil {
			t.Fatal(err)
		}
		contains(t, out.String(), "2+2 3 of 4 2", "1 stripes can lose no further piece")
	}
	check("in use", inspect.VerifyOptions{Refers: refers})
	check("nobody knows the rows", inspect.VerifyOptions{})
	for i := range w.logs {
		if err := w.logs[i].Close(); err != nil {
			t.Fatal(err)
		}
	}
	check("closed", inspect.VerifyOptions{Refers: refers})
	check("little memory", inspect.VerifyOptions{Refers: refers, MemoryBytes: 4000})

	v = w.verify(inspect.VerifyOptions{Part: true}, w.paths[:2]...)
	if v.Verdict != inspect.Whole && v.Verdict != inspect.Degraded || v.Lacking != 0 || len(v.Codes) != 0 {
		t.Errorf("a part of the disks: %+v", v)
	}
	v = w.verify(inspect.VerifyOptions{}, append([]string{w.paths[0] + "x"}, w.paths[1:]...)...)
	if v.UnreadDevices != 1 || v.Disks != verifyDisks-1 || v.Lacking < verifyStripes/2 {
		t.Errorf("a disk that is not there: %+v", v)
	}
	if _, err := inspect.Verify(t.Context(), []string{w.paths[0], w.paths[0]}, inspect.VerifyOptions{}); err == nil {
		t.Error("a disk may be named twice")
	}
}

// TestOneBadPlace: a sector that cannot be read costs one piece, not its neighbours.
func TestOneBadPlace(t *testing.T) {
	path, records := claimed(t)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records[5:8] {
		at := int64(bytes.Index(b, r.Data[20_000:20_100]))
		bad, err := inspect.Condemned(path, at, 512)
		if err != nil || len(bad) != 1 || bad[0].Stripe != r.Stripe {
			t.Errorf("%v: %d records are condemned: %+v", err, len(bad), bad)
		}
	}
}

func TestAStripeWithoutAnOwnerIsNoLeftover(t *testing.T) {
	w := newWall(t)
	r := w.record(0, 0)
	r.Owner = ashlar.Owner{}
	if err := w.logs[0].Append(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	noRow := func(_ context.Context, all []inspect.Stripe) ([]bool, error) { return make([]bool, len(all)), nil }
	if v := w.verify(inspect.VerifyOptions{Refers: noRow}, w.paths...); v.Unknown != 1 || v.Leftover != 0 {
		t.Errorf("%+v", v)
	}
}

// A lookup of an encrypted owner would find no row, and call a lost stripe a leftover.
func TestVerifyLooksUpOnlyOwnersThatWereDecrypted(t *testing.T) {
	w := newWall(t)
	r := w.record(0, 0)
	r.NamesKey, r.Owner.Offset = 0xa1b2c3d4, 0xf1f2f3f4f5f6
	if err := w.logs[0].Append(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	opt := inspect.VerifyOptions{Refers: func(_ context.Context, all []inspect.Stripe) ([]bool, error) {
		return []bool{all[0].Key == "decrypted"}, nil
	}}
	v := w.verify(opt, w.paths...)
	if v.Unknown != 1 || len(v.Objects) != 1 || !v.Objects[0].Encrypted || v.Objects[0].Key != "" || v.Objects[0].Offset != r.Owner.Offset {
		t.Errorf("without the key: %+v", v)
	}
	opt.Decrypt = func(_ context.Context, all []inspect.Stripe) ([]inspect.Stripe, error) {
		if all[0].NamesKey != r.NamesKey || all[0].Key != r.Owner.Key {
			t.Errorf("the record is read as %+v", all[0])
		}
		all[0].Key, all[0].NamesKey = "decrypted", 0
		return all, nil
	}
	if v := w.verify(opt, w.paths...); v.Lost != 1 || len(v.Objects) != 1 || v.Objects[0].Key != "decrypted" {
		t.Errorf("with the key: %+v", v)
	}
}
