//go:build integration

package simulation

import (
	"bytes"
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
	"ashlar/internal/integrationtest"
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

// damagedRun is a cluster whose first host cannot read a row from its metadata store.
type damagedRun struct {
	*journalRun
	key, value []byte
}

// damageARow writes rows until one is in a table, and damages it there. The daemon keeps running, and has not noticed.
func damageARow(j *journalRun) *damagedRun {
	d := &damagedRun{journalRun: j}
	random := rand.NewChaCha8([32]byte{})
	for i := range 16 {
		key, value := fmt.Append(nil, "T", i), make([]byte, 32*ashlar.KiB)
		_, _ = random.Read(value) // it cannot fail
		must(j.rows.Commit(j.ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key, Value: value}}}))
		if i == 4 {
			d.key, d.value = key, value
		}
	}
	time.Sleep(time.Millisecond) // for the flush; a checkpoint of the journal would bring the row into the cache
	state := j.hosts[0].state
	dir := state.PathJoin(stateDir, "meta")
	files, err := state.List(dir)
	must(err)
	for _, file := range files {
		if !strings.HasSuffix(file, ".sst") {
			continue
		}
		path := state.PathJoin(dir, file)
		f, err := state.Open(path)
		must(err)
		table, err := io.ReadAll(f)
		must(errors.Join(err, f.Close()))
		if at := bytes.LastIndex(table, d.value[1000:1032]); at >= 0 { // the log's copy comes before the row
			rot{file: path, offset: int64(at)}.replace(state, nil, rotten)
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

// recover runs `ashlar recover` without consent to a loss.
func (d *damagedRun) recover(dir string) {
	ctx, cancel := context.WithTimeout(d.ctx, 5*time.Minute)
	defer cancel()
	run := &recovery.Run{Place: d.operator, Hosts: d.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil }, Out: io.Discard}
	if _, err := run.Recover(ctx, nil); err != nil {
		d.t.Errorf("the advised command: %v", err)
	}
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

// says requires that all of the phrases are shown, or none.
func (d *damagedRun) says(want bool, phrases ...string) {
	d.t.Helper()
	text := d.shown()
	for _, phrase := range phrases {
		if strings.Contains(text, phrase) != want {
			d.t.Errorf("%q should appear: %t\n%s", phrase, want, text)
		}
	}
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
				if d.read(d.key) == nil {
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
				d.says(true, string(health.Unavailable), "SHARDS_LOST  The metadata store on a1 is damaged", "Next:  `ashlar recover` brings")
				d.says(test.serves, inUse...)
				d.says(!test.serves, stopped...)

				d.recover(dir)
				if err := d.read(d.key); err != nil {
					t.Errorf("the damaged row after the recovery: %v", err)
				}
				d.says(false, "damaged", string(health.Unavailable))
			})
		})
	}
}

func TestDamagedStoreOfAServerThatGrows(t *testing.T) {
	integrationtest.Slow(t, "runs many clusters")
	const never, before, during, after = "never", "before", "during", "after" // the growth
	for _, hosts := range []int{2, 3, 4} {
		for _, found := range []string{before, during, after} {
			for _, restarts := range []string{never, before, after} { // the map of a first start has no shards
				t.Run(fmt.Sprintf("hosts=%d,found=%s,restarts=%s", hosts, found, restarts), func(t *testing.T) {
					dir := t.TempDir()
					runJournal(t, oneDisk, func(j *journalRun) {
						restartIf := func(when string) {
							if restarts == when {
								j.stop(j.hosts[0])
								j.start(j.hosts[0])
								time.Sleep(4 * noticeMax)
							}
						}
						restartIf(before)
						grow := func() {
							for _, zone := range []string{"b", "c", "d"}[:hosts-1] {
								j.addHost(zone, 1)
							}
							time.Sleep(4 * noticeMax)
							restartIf(after)
						}
						if found == after {
							grow()
						}
						d := damageARow(j)
						if found != during {
							_ = d.read(d.key) // another replica may respond
							time.Sleep(4 * noticeMax)
						}
						if found != after {
							grow()
						}
						switch {
						case found != after:
							d.says(true, "The metadata store on a1 is damaged, and has the only replica", "unreliable", "0      damaged  a1", "Next:  `ashlar recover` brings")
							d.says(false, "lost)", "mount", health.ShardsUnavailable)
							d.says(found == during, "joins)")
							if err := d.read([]byte("T0")); err != nil {
								t.Errorf("an intact row: %v", err)
							}
							d.recover(dir)
						case hosts == 2:
							d.says(true, "The metadata store on a1 is damaged", "keep their state directories", "Next:  `ashlar recover` brings")
							d.says(false, "only replica", "mount")
							d.recover(dir)
						default:
							d.says(false, "only replica", string(health.Unavailable))
							if err := d.read(d.key); err != nil {
								t.Errorf("the damaged row from another replica: %v", err)
							}
							if hosts == 3 { // no other host can take the replica
								d.says(true, "once a host can hold them", "Next:  the metadata store on a1 is damaged: systemctl restart ashlar-daemon there")
								d.restart()
							}
						}
						time.Sleep(8 * noticeMax)
						if row, err := j.rows.Get(j.ctx, 0, d.key); err != nil || !bytes.Equal(row.Value, d.value) {
							t.Errorf("the damaged row is not back: %v", err)
						}
						d.says(true, "0      ok")
						d.says(false, "id 1,", "damaged", "SHARDS_", "REPLICAS_")
					})
				})
			}
		}
	}
}
