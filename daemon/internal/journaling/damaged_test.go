package journaling

import (
	"context"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/format"
)

func TestEachStripeBeyondRepairIsReplacedOnce(t *testing.T) {
	listed := func(h *head) []ashlar.Stripe {
		return slices.AppendSeq([]ashlar.Stripe{h.Map.first()}, rowStripes(0, h.Checkpoint, h.Changes))
	}
	for n := range 3 { // the map, the checkpoint and a change
		withJournal(t, 0, 1, func(r *rig) {
			damaged := listed(r.head())[n]
			r.must(replaceIn(r.Context(), r.host, r.current(), 0, damaged.ID))
			sleep(time.Minute)
			if slices.Contains(listed(r.head()), damaged) {
				r.Errorf("the journal still needs stripe %d", n)
			}
			r.lose(damaged.ID)
			r.wantRecovery()
			session := r.session()
			r.must(replaceIn(r.Context(), r.host, r.current(), 0, damaged.ID))
			sleep(time.Minute)
			if r.session() != session || !r.head().usable() {
				r.Errorf("a second report of stripe %d has had an effect", n)
			}
		})
	}
}

func TestWithOnlyReadOnlyDisksAShardServesReadsAndAcknowledgesNothing(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		setDisks := func(state topology.DiskState) {
			r.editMap(func(m *topology.Map) {
				for n := range m.Disks {
					m.Disks[n].State, m.Disks[n].LastResort = state, true
				}
			})
		}
		r.fail("write changes", errFault)
		r.fail("write successor", errFault)
		setDisks(topology.DiskFailed)
		for _, key := range []string{"absent", "first"} { // the first delete is applied, and waits for the journal
			ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
			err := r.host.Commit(ctx, r.shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{[]byte(key)}})
			cancel()
			if !ashlar.Is(err, ashlar.Unavailable) {
				r.Errorf("delete %s: %v", key, err)
			}
		}
		for range 2 {
			if page, err := r.host.Scan(r.Context(), r.shard, meta.ScanRequest{Start: []byte("f"), End: []byte("g")}); err != nil || len(page.Rows) != 1 {
				r.Errorf("%+v, %v", page, err)
			}
			r.restart()
			sleep(time.Minute)
		}
		r.heal()
		setDisks(topology.DiskUp)
		r.wantMode(replica.JournalOn)
		r.put("later", "row")
		r.wantRecovery()
	})
}

func TestAComparisonReadsChangesWhoseCopiesAreAllDamaged(t *testing.T) {
	disks := memdisks.New(3, []topology.DiskNum{0, 1, 2})
	disks.Edit(func(m *topology.Map) { m.Settings.Small = ashlar.Code{K: 1, M: 2} })
	c := &comparison{w: &Writer{cfg: Config{Dial: disks.Dial}}, m: disks.Map(), last: lastID, responds: map[ashlar.DiskID]bool{}}
	st, data := c.changes(lastID, 0, 1)[0], make([]byte, 3*format.CellBytes)
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.Stream{Session: lastID}.Key()}
	journal.Header{To: lastReach}.Seal(owner, data)
	for i, d := range disks.Disks {
		key := segment.Key{Stripe: st.ID, Piece: uint8(i)}
		d.Put(segment.Record{Key: key, Code: st.Code, StripeBytes: uint32(len(data)), Owner: owner, Data: data})
		d.DamageCell(key, i)
	}
	if end, index := c.tail(t.Context(), 0); end != 1 || index != lastReach {
		t.Errorf("the changes end at stripe %d and index %d", end, index)
	}
}
