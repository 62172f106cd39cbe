package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// snapshots is a host with one row in each page. Each key is the immediate successor of the last,
// and each value is the token of the backup.
type snapshots struct {
	wire.Shards
	mu      sync.Mutex
	index   func(wire.BackupRequest) uint64 // 0: the state is gone
	release func(ashlar.ShardID)
	rows    int
}

func (h *snapshots) Backup(_ context.Context, req wire.BackupRequest) (wire.BackupReply, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	reply := wire.BackupReply{Index: h.index(req)}
	switch n := max(1, len(req.Start)); {
	case reply.Index == 0:
		return reply, ashlar.E("test", "", ashlar.Stale, nil)
	case req.Step == wire.BackupRelease:
		h.release(req.Shard)
	case req.Step == wire.BackupExport && n <= 3:
		h.rows++
		reply.Page = meta.ScanPage{Rows: []meta.Row{{Key: make([]byte, n), Value: req.Token[:]}}, Next: make([]byte, n+1)}
	}
	return reply, nil
}

// contents returns what a stream has before its first error.
func contents(stream []byte) (rows [2][]meta.Row, ended [2]bool, err error) {
	_, err = Read(bytes.NewReader(stream), Visitor{
		Rows: func(s ashlar.ShardID, r []meta.Row) error { rows[s] = append(rows[s], r...); return nil },
		End:  func(s ashlar.ShardID, _ uint64) error { ended[s] = true; return nil },
	})
	return rows, ended, err
}

func TestAKilledBackupContinues(t *testing.T) {
	_, info, _ := image(t)
	path, h := filepath.Join(t.TempDir(), "partial"), &snapshots{}
	var note []byte
	resume := func(left []byte) (stream []byte, kept int64) {
		t.Helper()
		h.rows = 0
		errWrite := errors.Join(os.WriteFile(path, left, 0o600), os.WriteFile(path+".snapshot", note, 0o600))
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err = errors.Join(err, errWrite); err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		_, kept, err = Resume(t.Context(), Cluster{func() *topology.Map { return info.Map }, func(ashlar.HostID) (wire.Shards, error) { return h, nil }}, f, f)
		stream, _ = os.ReadFile(path)
		if _, _, errRead := contents(stream); err != nil || errRead != nil {
			t.Fatalf("after %d bytes: %v, %v", len(left), err, errRead)
		}
		return stream, kept
	}
	var token ashlar.RequestID
	h.index = func(req wire.BackupRequest) uint64 { token = req.Token; return 7 }
	h.release = func(shard ashlar.ShardID) {
		note, _ = os.ReadFile(path + ".snapshot")
		stream, _ := os.ReadFile(path)
		if _, ended, _ := contents(stream); !ended[shard] {
			t.Errorf("shard %d is released before the file has it", shard)
		}
	}
	complete, _ := resume(nil)
	want, _, _ := contents(complete)
	var left [2]uint64 // the indexes of the killed backup's states
	h.release = func(ashlar.ShardID) {}
	h.index = func(req wire.BackupRequest) uint64 {
		if req.Token == token {
			return left[req.Shard]
		}
		return 9
	}
	d := newReader(bytes.NewReader(complete))
	if err := d.head(nil); err != nil {
		t.Fatal(err)
	}
	for size := int(d.size); ; size += 5 {
		have, ended, _ := contents(complete[:size])
		left = [2]uint64{7, 7}
		if ended[0] && ended[1] {
			break
		}
		for shard := range ended {
			if ended[shard] {
				left[shard] = 0
			}
		}
		stream, kept := resume(append(complete[:size:size], bytes.Repeat([]byte{0xee}, size%2*len(complete))...))
		if got, _, _ := contents(stream); kept == 0 || !reflect.DeepEqual(got, want) || h.rows > 6-len(have[0])-len(have[1]) {
			t.Errorf("after %d bytes, %d were kept and %d rows read: %v", size, kept, h.rows, got)
		}
	}
	other, _ := resume(nil)
	for name, c := range map[string]struct {
		stream []byte
		left   [2]uint64
	}{
		"a state is gone":     {complete[:d.size+50], [2]uint64{7, 0}},
		"a state has changed": {complete[:d.size+50], [2]uint64{8, 7}},
		"complete, but old":   {complete, [2]uint64{}},
		"another backup":      {other[:d.size+50], [2]uint64{7, 7}},
	} {
		left = c.left
		if stream, kept := resume(c.stream); kept > 0 || h.rows != 6 || bytes.Contains(stream, token[:]) {
			t.Errorf("%s: %d bytes were kept, and %d rows read", name, kept, h.rows)
		}
	}
}
