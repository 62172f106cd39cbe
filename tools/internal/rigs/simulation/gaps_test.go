//go:build integration

package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// phase is some writes and a delete, and the pieces of the journal that have them.
type phase struct {
	tags   map[string]string // empty for a deleted key
	pieces []*segment.Record
}

func (h *histories) playPhase(n int) phase {
	before, known := maps.Clone(h.want), h.pieces("changes")
	h.write(fmt.Sprintf("phase%d-", n), 2)
	h.write("shared", 1+n%2)
	if n > 0 {
		key := fmt.Sprintf("phase%d-0", n-1)
		if _, err := h.s3.DeleteObject(h.ctx, bucket, key, "", account, store.Conditions{}); err != nil {
			h.t.Errorf("DELETE %s: %v", key, err)
		}
		h.want[key] = ""
	}
	h.wait(2 * health.JournalLagMax)
	p := phase{tags: maps.Clone(h.want), pieces: h.pieces("changes")}
	maps.DeleteFunc(p.tags, func(key, tag string) bool { old, had := before[key]; return had && old == tag })
	p.pieces = slices.DeleteFunc(p.pieces, func(r *segment.Record) bool {
		return slices.ContainsFunc(known, func(k *segment.Record) bool { return k.Stripe == r.Stripe })
	})
	return p
}

// cancelAt ends a command when it prints a text.
type cancelAt struct {
	text   string
	cancel func()
}

func (c cancelAt) Write(p []byte) (int, error) {
	if strings.Contains(string(p), c.text) {
		c.cancel()
	}
	return len(p), nil
}

// All replicas go back to the end of phase 1, and the disks lose parts of the journal. A change is lost
// only if neither has it, and only that needs consent.
func TestOlderReplicaFillsTheGapsOfTheJournal(t *testing.T) {
	const phases, inImage = 5, 2
	for _, test := range []struct {
		erased                             []int
		checkpoint, newLeader, interrupted bool
		// elsewhere: the command is run again without the files of the interrupted one.
		elsewhere bool
	}{
		{erased: []int{0}},
		{erased: []int{1}, newLeader: true},
		{erased: []int{0, 1}, interrupted: true},
		{erased: []int{1, 2}},
		{erased: []int{0, 3}, newLeader: true},
		{erased: []int{3}},
		{checkpoint: true},
		{erased: []int{1, 2}, checkpoint: true, interrupted: true},
		{erased: []int{0, 1}, interrupted: true, elsewhere: true},
		{erased: []int{0, 3}, newLeader: true, interrupted: true, elsewhere: true},
		{erased: []int{1, 2}, checkpoint: true, newLeader: true, interrupted: true, elsewhere: true},
		{checkpoint: true, interrupted: true, elsewhere: true},
	} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				want := maps.Clone(h.want)
				var restore func()
				var erased []*segment.Record
				for n := range phases {
					if n == inImage {
						restore = h.imageOf(h.hosts, false, true)
						if test.newLeader {
							h.restartAll()
							h.wait(4 * health.JournalLagMax)
						}
					}
					p, gone := h.playPhase(n), slices.Contains(test.erased, n)
					if gone {
						erased = append(erased, p.pieces...)
					}
					if !gone || n < inImage {
						maps.Copy(want, p.tags)
					}
				}
				if test.checkpoint {
					erased = append(erased, h.pieces("checkpoint")...)
				}
				restore()
				h.erase(erased...)
				for _, one := range h.hosts {
					h.power(one, -1)
				}
				h.wait(8 * health.JournalLagMax)
				h.requireRolledBack("after the restore")

				loss := test.checkpoint || slices.Max(test.erased) >= inImage
				if loss {
					var rejection recovery.Refusal
					if _, err := h.recoverWith(false); !errors.As(err, &rejection) {
						t.Errorf("without consent: %v", err)
					}
				}
				if test.interrupted {
					ctx, cancel := context.WithCancel(h.ctx)
					defer cancel()
					run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil },
						Out: cancelAt{"Writing shard", cancel}, AcceptDataLoss: loss}
					if _, err := run.Recover(ctx, nil); err == nil {
						t.Error("the recovery was not interrupted")
					}
					h.wait(8 * health.JournalLagMax)
					if test.elsewhere {
						h.dir = filepath.Join(h.dir, "elsewhere")
					}
				}
				if _, err := h.recoverWith(loss); err != nil {
					t.Error(err)
				}
				h.want = want
				h.requireAll()
				files, _ := os.ReadDir(h.dir)
				if slices.ContainsFunc(files, func(f os.DirEntry) bool { return strings.Contains(f.Name(), "replica") }) {
					t.Errorf("saved rows are left: %v", files)
				}
			})
		})
	}
}

// The journal loses the copy of a move or of a split, and keeps what follows.
func TestObjectsOutlastAGapInTheirSplit(t *testing.T) {
	for name, begin := range map[string]func(h *histories) error{
		"move":  func(h *histories) error { return h.s3.MovePartition(h.ctx, bucket, 0, 1) },
		"split": func(h *histories) error { return h.s3.SplitPartition(h.ctx, bucket, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
					t.Error(err)
				}
				h.wait(30 * time.Second)
				h.playPhase(0)
				known := h.pieces("changes")
				b, err := h.s3.HeadBucket(h.ctx, bucket)
				if err = errors.Join(err, begin(h), h.s3.Relocate(h.ctx, b.ID)); err != nil {
					t.Error(err)
				}
				h.wait(2 * health.JournalLagMax)
				copied := h.changesOf(1, known)
				h.playPhase(1)
				for _, one := range h.hosts {
					h.power(one, 1)
					h.change(one.eraseState)
				}
				h.erase(copied...)
				for _, one := range h.hosts {
					h.power(one, -1)
				}
				h.wait(8 * health.JournalLagMax)
				if _, err := h.recoverWith(true); err != nil || len(copied) == 0 {
					t.Errorf("after the loss of %d pieces: %v", len(copied), err)
				}
				h.requireAll()
			})
		})
	}
}

// Without a replica and a checkpoint, the objects that the changes wrote come back.
func TestChangesOutlastTheirCheckpoint(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		// The first checkpoint may have followed the bucket and its first objects.
		if err := h.s3.SetBucketAck(h.ctx, bucket, wire.AckAll); err != nil {
			t.Error(err)
		}
		h.write("before", 3)
		h.playPhase(0)
		h.restartAll()
		h.wait(4 * health.JournalLagMax)
		h.playPhase(1)
		for _, one := range h.hosts {
			h.power(one, 1)
			h.change(one.eraseState)
		}
		h.erase(h.pieces("checkpoint")...)
		for _, one := range h.hosts {
			h.power(one, -1)
		}
		h.wait(8 * health.JournalLagMax)
		var rejection recovery.Refusal
		if _, err := h.recoverWith(false); !errors.As(err, &rejection) {
			t.Errorf("without consent: %v", err)
		}
		if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}
