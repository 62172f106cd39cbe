package backup

import (
	"bytes"
	"reflect"
	"slices"
	"sync"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

type marked struct{ stream, position []byte }

// lagging is an upload that saves each position when it gets the next.
type lagging struct {
	marked
	marks []marked
	mu    sync.Mutex
	saved []byte
}

func (u *lagging) Write(p []byte) (int, error) { u.stream = append(u.stream, p...); return len(p), nil }
func (u *lagging) Position() []byte            { return u.position }
func (u *lagging) Restart() error              { u.marked = marked{}; return nil }
func (u *lagging) Flush() error                { u.saved = u.stream; return nil }

func (u *lagging) Mark(position func() ([]byte, error)) (int64, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if n := len(u.marks); n > 0 {
		u.saved = u.marks[n-1].stream
	}
	b, err := position()
	u.marks = append(u.marks, marked{slices.Clip(u.stream), b})
	return int64(len(u.saved)), err
}

func TestAKilledUploadContinues(t *testing.T) {
	_, info, _ := image(t)
	h, first := &snapshots{}, &lagging{}
	resume := func(u *lagging) int {
		t.Helper()
		h.rows = 0
		got, kept, err := ResumeUpload(t.Context(), Cluster{func() *topology.Map { return info.Map }, func(ashlar.HostID) (wire.Shards, error) { return h, nil }}, u)
		read, errRead := Read(bytes.NewReader(u.stream), Visitor{})
		if err != nil || errRead != nil || got.ID != read.ID || !got.Created.Equal(read.Created) || got.Rows != 6 {
			t.Fatalf("%+v: %v; read %+v: %v", got, err, read, errRead)
		}
		return int(kept)
	}
	var token ashlar.RequestID
	early := false
	h.index = func(req wire.BackupRequest) uint64 { token = req.Token; return 7 }
	h.release = func(shard ashlar.ShardID) {
		first.mu.Lock()
		defer first.mu.Unlock()
		_, ended, incomplete := contents(first.saved)
		early = early || incomplete != nil
		if !ended[shard] {
			t.Errorf("shard %d is released before its end is saved", shard)
		}
	}
	resume(first)
	if !early || len(first.marks) != 8 {
		t.Fatalf("%d positions; a shard was released before the end: %v", len(first.marks), early)
	}
	want, _, _ := contents(first.stream)
	left := [2]uint64{7, 7}
	h.release = func(ashlar.ShardID) {}
	h.index = func(req wire.BackupRequest) uint64 {
		if req.Token == token {
			return left[req.Shard]
		}
		return 9
	}
	for queue := slices.Clone(first.marks); len(queue) > 0; queue = queue[1:] {
		u := &lagging{marked: queue[0]}
		have, _, _ := contents(u.stream)
		kept := resume(u)
		if got, _, _ := contents(u.stream); kept != len(queue[0].stream) || !reflect.DeepEqual(got, want) || h.rows != 6-len(have[0])-len(have[1]) {
			t.Fatalf("after %d bytes, %d were kept and %d rows read: %v", len(queue[0].stream), kept, h.rows, got)
		}
		queue = append(queue, u.marks[:min(1, len(u.marks))]...) // killed again
	}
	for name, c := range map[string]struct {
		left     [2]uint64
		from, to string
	}{
		"a state is gone":     {left: [2]uint64{7, 0}},
		"a state has changed": {left: [2]uint64{8, 7}},
		"another cluster":     {left, `"cluster":"`, `"cluster":"0`},
		"another version":     {left, `"version":1`, `"version":2`},
	} {
		left = c.left
		u := &lagging{marked: first.marks[1]}
		u.position = bytes.Replace(u.position, []byte(c.from), []byte(c.to), 1)
		if kept := resume(u); kept > 0 || bytes.Contains(u.stream, token[:]) {
			t.Errorf("%s: %d bytes were kept", name, kept)
		}
	}
}
