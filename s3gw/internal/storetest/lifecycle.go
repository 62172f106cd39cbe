package storetest

import (
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Day is the length of a day for lifecycle rules.
const Day = time.Hour

// Daily returns a rig whose days are hours.
func Daily(t *testing.T) *Rig {
	r := NewRig(t)
	r.Internals().Txns.Days.Day = Day
	return r
}

// Rule sets the lifecycle rules of the bucket "b".
func (r *Rig) Rule(t *testing.T, rules ...lifecycle.Rule) {
	t.Helper()
	for i := range rules {
		rules[i].Enabled = true
	}
	Want(t, r.SetLifecycle(r.Ctx, "b", &lifecycle.Config{Rules: rules}), nil)
}

// Pass lets days go by and expires what is due.
func (r *Rig) Pass(t *testing.T, days float64) {
	t.Helper()
	r.Clock.Advance(time.Duration(days * float64(Day)))
	Want(t, r.Expire(r.Ctx, time.Minute), nil)
	r.Audit(t)
	r.AuditAgenda(t)
}

// AuditAgenda checks that every key and upload has the agenda row that it says,
// and that every agenda row belongs to one.
func (r *Rig) AuditAgenda(t Tester) {
	t.Helper()
	said, there := map[string]bool{}, map[string]bool{}
	for shard := range ashlar.ShardID(Shards) {
		for _, rw := range r.Rows(t, shard) {
			sl := row.Slot{}
			if len(rw.Key) >= row.HeaderBytes {
				sl = row.Slot{Bucket: ashlar.BucketID(rw.Key[1:17]), Slot: rw.Key[17]}
			}
			key, suffix, _ := row.UserKey(rw.Key)
			switch rw.Key[0] {
			case row.KindObject:
				m, err := rowconv.DecodeObject(&rw)
				Want(t, err, nil)
				if m.DueNs != 0 && suffix[0] != 0 {
					t.Fatalf("an older version of %q is on the agenda", key)
				}
				if m.DueNs != 0 {
					said[string(sl.Agenda(m.DueNs, row.AgendaKey, key))] = true
				}
			case row.KindUpload:
				var m row.Upload
				Want(t, row.Decode(rw.Key, rw.Value, &m), nil)
				if m.DueNs != 0 {
					said[string(sl.Agenda(m.DueNs, row.AgendaUpload, row.UploadSubject(key, row.VersionID(suffix))))] = true
				}
			case row.KindAgenda:
				if e, ok := row.ParseAgenda(rw.Key); !ok {
					t.Fatalf("agenda row %x", rw.Key)
				} else if e.What != row.AgendaBuild {
					there[string(rw.Key)] = true
				}
			}
		}
	}
	for k := range said {
		if !there[k] {
			t.Fatalf("the agenda lacks %q", k)
		}
	}
	for k := range there {
		if !said[k] {
			t.Fatalf("nothing belongs to the agenda row %q", k)
		}
	}
}

// Versions lists the bucket: "key" or "key!" for a delete marker, newest first.
func (r *Rig) Versions(t *testing.T) (out []string) {
	t.Helper()
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
	Want(t, err, nil)
	for _, o := range page.Objects {
		name := o.Key
		if o.DeleteMarker {
			name += "!"
		}
		out = append(out, name)
	}
	return out
}

func (r *Rig) Holds(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(r.Versions(t), " "); got != want {
		t.Fatalf("the bucket holds %q, want %q", got, want)
	}
}

// Current returns the row of the current version of "k".
func (s *Scene) Current() *row.Object {
	s.T.Helper()
	cur, err := s.Internals().Txns.ReadCurrent(s.Ctx, s.Bucket().PartitionOf("k"), "k")
	Want(s.T, err, nil)
	return cur.Row
}
