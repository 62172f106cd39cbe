//go:build integration

package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/tools/internal/recovery"
)

func TestDamagedStoreIsReplacedOnlyWithAllItsShards(t *testing.T) {
	dir := t.TempDir()
	runJournal(t, oneDisk, func(j *journalRun) {
		ctx, cancel := context.WithTimeout(j.ctx, 5*time.Minute)
		defer cancel()
		_, err := j.operator.AddShards(ctx, 2)
		time.Sleep(2 * health.JournalLagMax)
		if err := errors.Join(err, j.commit(100)); err != nil {
			t.Error(err)
		}
		h := j.hosts[0]
		j.stop(h)
		mark, err := h.state.Create(h.state.PathJoin(stateDir, "meta", "DAMAGED-IN-USE"), "")
		must(err)
		must(mark.Close())
		j.start(h)
		time.Sleep(15 * time.Second)
		command := func(shards ...ashlar.ShardID) (*recovery.Report, error) {
			run := &recovery.Run{Place: j.operator, Hosts: j.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil }, Out: io.Discard}
			return run.Recover(ctx, shards)
		}
		var rejection recovery.Refusal
		if _, err := command(1); !errors.As(err, &rejection) || !strings.Contains(string(rejection), "shard 0 has no replica elsewhere") || !j.serves() {
			t.Errorf("recovery of shard 1 alone: %v; shard 0 serves: %v", err, j.serves())
			return
		}
		if report, err := command(); err != nil || len(report.Shards) != 2 {
			t.Errorf("%+v, %v", report, err)
		}
		if page, err := j.rows.Scan(ctx, 0, meta.ScanRequest{Start: []byte("T1"), End: []byte("T2")}); err != nil || len(page.Rows) != 1 {
			t.Errorf("the last write: %+v, %v", page, err)
		}
	})
}

// damagedRun is one server whose metadata store cannot read a row.
type damagedRun struct {
	*journalRun
	key []byte
}

// damageARow writes rows that fill most of a table, and damages the middle of that.
func damageARow(j *journalRun) *damagedRun {
	const rows = 16
	key := func(i int) []byte { return fmt.Append(nil, "T", i) }
	random := rand.NewChaCha8([32]byte{})
	for i := range rows {
		value := make([]byte, 32*ashlar.KiB)
		_, _ = random.Read(value) // it cannot fail
		must(j.rows.Commit(j.ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key(i), Value: value}}}))
	}
	h := j.hosts[0]
	j.stop(h)
	j.start(h) // opening a store writes its log into a table
	time.Sleep(noticeMax)
	j.stop(h)
	name, size := largestTable(h.state)
	rot{file: name, offset: size * 3 / 4}.replace(h.state, nil, rotten)
	j.start(h)
	time.Sleep(noticeMax)
	d := &damagedRun{journalRun: j}
	for i := range rows {
		if d.read(key(i)) != nil {
			d.key = key(i)
		}
	}
	return d
}

func (d *damagedRun) read(key []byte) error {
	ctx, cancel := context.WithTimeout(d.ctx, requestTimeout)
	defer cancel()
	_, err := d.rows.Get(ctx, 0, key)
	return err
}

// fail commits a transaction that cannot be applied without the damaged row.
func (d *damagedRun) fail() {
	ctx, cancel := context.WithTimeout(d.ctx, requestTimeout)
	defer cancel()
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{{Key: d.key, Kind: meta.CondAbsent}}, Deletes: [][]byte{d.key}}
	if d.rows.Commit(ctx, 0, txn) == nil {
		d.t.Error("the damaged row counts as absent")
	}
}

func (d *damagedRun) restart() {
	d.stop(d.hosts[0])
	d.start(d.hosts[0])
}

// setAside leaves the store as a recovery does that is interrupted after its first step.
func (d *damagedRun) setAside() {
	state := d.hosts[0].state
	mark, err := state.Create(state.PathJoin(stateDir, "meta", "DAMAGED"), "")
	must(err)
	must(mark.Close())
	d.restart()
}

// shown returns what `ashlar status` and `ashlar shard list` print.
func (d *damagedRun) shown() string {
	var text strings.Builder
	st, err := d.operator.Status(d.ctx)
	must(err)
	shards, err := d.operator.Shards(d.ctx)
	must(err)
	must(st.Render(&text))
	must(health.RenderShards(&text, shards))
	return text.String()
}

func TestStatusNamesADamagedStoreUntilItIsRecovered(t *testing.T) {
	inUse := []string{"nothing more: 1 of 1 metadata shard in a damaged store\n", "New writes     unreliable: 1 of 1 metadata shard in a damaged store\n",
		"Requests that need a damaged row fail", "0      damaged  a1      a1 (", ", damaged)"}
	stopped := []string{"nothing more: 1 of 1 metadata shard without a majority\n", "New writes     rejected: no metadata shard is available\n",
		"Requests for their keys get 503", health.ShardsUnavailable, "0      unavailable  –"}
	type step = func(*damagedRun)
	for name, test := range map[string]struct {
		steps  []step
		serves bool
	}{
		"in use":               {nil, true},
		"failed":               {[]step{(*damagedRun).fail}, false},
		"failed and restarted": {[]step{(*damagedRun).fail, (*damagedRun).restart}, false},
		"set aside":            {[]step{(*damagedRun).setAside}, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			runJournal(t, oneDisk, func(j *journalRun) {
				d := damageARow(j)
				if d.key == nil {
					t.Error("no row is damaged")
					return
				}
				for _, step := range test.steps {
					step(d)
				}
				time.Sleep(2 * noticeMax)
				if err := d.read([]byte("T0")); (err == nil) != test.serves {
					t.Errorf("an intact row: %v", err)
				}
				text := d.shown()
				t.Log("\n" + text)
				says := func(want bool, phrases ...string) {
					for _, phrase := range phrases {
						if strings.Contains(text, phrase) != want {
							t.Errorf("%q should appear: %t", phrase, want)
						}
					}
				}
				says(true, string(health.Unavailable), "SHARDS_LOST  The metadata store on a1 is damaged", "Next:  `ashlar recover` brings")
				says(test.serves, inUse...)
				says(!test.serves, stopped...)

				ctx, cancel := context.WithTimeout(j.ctx, 5*time.Minute)
				defer cancel()
				run := &recovery.Run{Place: j.operator, Hosts: j.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil }, Out: io.Discard}
				if _, err := run.Recover(ctx, nil); err != nil {
					t.Errorf("the advised command: %v", err)
				}
				if err := d.read(d.key); err != nil {
					t.Errorf("the damaged row after the recovery: %v", err)
				}
				text = d.shown()
				says(false, "damaged", string(health.Unavailable))
			})
		})
	}
}
