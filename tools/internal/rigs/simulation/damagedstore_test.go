//go:build integration

package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/tools/internal/recovery"
)

// adviceToMount is a word of the advice for a lost state directory. It stands outside the tests, because
// .ci/unprivileged would take it there for the program, and run them a second time.
const adviceToMount = "mount"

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
	shard      ashlar.ShardID
	key, value []byte
}

// damageARow writes rows until one is in a table, and damages it there. The daemon keeps running, and has not noticed.
func damageARow(j *journalRun, shard ashlar.ShardID) *damagedRun {
	d := &damagedRun{journalRun: j, shard: shard}
	random := rand.NewChaCha8([32]byte{})
	for i := range 16 {
		key, value := fmt.Append(nil, "T", i), make([]byte, 32*ashlar.KiB)
		_, _ = random.Read(value) // it cannot fail
		must(j.rows.Commit(j.ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key, Value: value}}}))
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
	_, err := d.rows.Get(ctx, d.shard, key)
	return err
}

// recover runs `ashlar recover` without consent to a loss.
func (d *damagedRun) recover(dir string) {
	if err := d.recoverShards(dir, nil); err != nil {
		d.t.Errorf("the advised command: %v", err)
	}
}

func (d *damagedRun) recoverShards(dir string, shards []ashlar.ShardID) error {
	ctx, cancel := context.WithTimeout(d.ctx, 5*time.Minute)
	defer cancel()
	run := &recovery.Run{Place: d.operator, Hosts: d.operatorsHosts, WorkDir: dir, StartHosts: func() error { return nil }, Out: io.Discard}
	_, err := run.Recover(ctx, shards)
	return err
}

// fail commits a transaction that cannot be applied without the damaged row.
func (d *damagedRun) fail() {
	ctx, cancel := context.WithTimeout(d.ctx, requestTimeout)
	defer cancel()
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{{Key: d.key, Kind: meta.CondAbsent}}, Deletes: [][]byte{d.key}}
	if d.rows.Commit(ctx, d.shard, txn) == nil {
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
	integrationtest.Slow(t, "takes over a second")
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
				d := damageARow(j, 0)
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
	integrationtest.Slow(t, "takes over a second")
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
						d := damageARow(j, 0)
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
							d.says(false, "lost)", adviceToMount, health.ShardsUnavailable)
							d.says(found == during, "joins)")
							if err := d.read([]byte("T0")); err != nil {
								t.Errorf("an intact row: %v", err)
							}
							d.recover(dir)
						case hosts == 2:
							d.says(true, "The metadata store on a1 is damaged", "keep their state directories", "Next:  `ashlar recover` brings")
							d.says(false, "only replica", adviceToMount)
							d.recover(dir)
						default:
							d.says(false, "only replica", string(health.Unavailable))
							if err := d.read(d.key); err != nil {
								t.Errorf("the damaged row from another replica: %v", err)
							}
							if hosts == 3 { // no other host can take the replica
								d.says(true, "once a host can hold them")
							} else {
								time.Sleep(8 * noticeMax)
								d.says(true, "0      ok", string(health.Degraded))
								d.says(false, "id 1,")
							}
							d.says(true, "REPLICAS_LOST  The metadata store on a1 is damaged", "Next:  systemctl restart ashlar-daemon on a1:")
							d.restart()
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

// hasGrown reports whether the map shows more than one voter for the shard.
func hasGrown(j *journalRun, shard ashlar.ShardID) bool {
	voters, _ := j.operator.Map().Shards[shard].Voters()
	return voters > 1
}

// writeUntilFailure writes rows for up to ten seconds, and returns the keys that were acknowledged.
func (j *journalRun) writeUntilFailure(shard ashlar.ShardID) (keys [][]byte) {
	ctx, cancel := context.WithTimeout(j.ctx, 10*time.Second)
	defer cancel()
	for {
		key := fmt.Append(nil, "T-", len(keys))
		if j.rows.Commit(ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key}}}) != nil {
			return keys
		}
		keys = append(keys, key)
		time.Sleep(200 * time.Millisecond)
	}
}

// staysInUse requires that the damaged store still serves, and that the status is true for each shard.
func (d *damagedRun) staysInUse(when string) {
	d.t.Helper()
	if err := d.read([]byte("T0")); err != nil {
		d.t.Errorf("%s, an intact row of an only replica: %v", when, err)
	}
	shards, err := d.operator.Shards(d.ctx)
	must(err)
	alone := 0
	for _, sh := range shards {
		state, onFirst := "degraded", health.ReplicaDamaged
		if !hasGrown(d.journalRun, sh.Shard) {
			state, onFirst = "unavailable", health.ReplicaLost
			alone++
		}
		wrong := func(r health.Replica) bool {
			if r.Host == d.hosts[0].name {
				return r.State != onFirst
			}
			return r.State == health.ReplicaLost || r.State == health.ReplicaDamaged
		}
		here := slices.ContainsFunc(sh.Replicas, func(r health.Replica) bool { return r.Host == d.hosts[0].name })
		if here && sh.State != state || sh.StoreDamaged != (state == "unavailable") || slices.ContainsFunc(sh.Replicas, wrong) {
			d.t.Errorf("%s: %+v", when, sh)
		}
	}
	d.says(true, fmt.Sprintf("SHARDS_LOST  The metadata store on a1 is damaged, and has the only replica of %d ", alone), "Next:  `ashlar recover` brings")
	d.says(false, health.ShardsUnavailable, "restart ashlar-daemon", adviceToMount)
}

// Shards gain replicas a few at a time. The damage is found when some have more voters and others have one.
func TestDamagedStoreWhileOnlySomeShardsHaveGrown(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	const shards = 16
	for _, test := range []struct {
		hosts    int
		restarts bool
	}{{2, true}, {3, false}} {
		t.Run(fmt.Sprintf("hosts=%d,restarts=%t", test.hosts, test.restarts), func(t *testing.T) {
			dir := t.TempDir()
			runJournal(t, oneDisk, func(j *journalRun) {
				_, err := j.operator.AddShards(j.ctx, shards)
				must(err)
				time.Sleep(noticeMax)
				d := damageARow(j, shards-1)
				for _, zone := range []string{"b", "c", "d"}[:test.hosts-1] {
					j.addHost(zone, 1)
				}
				for end := time.Now().Add(noticeMax); !hasGrown(j, 0) && time.Now().Before(end); {
					time.Sleep(time.Millisecond)
				}
				var acknowledged [shards][][]byte
				var writers sync.WaitGroup
				for shard := range ashlar.ShardID(shards) {
					writers.Go(func() { acknowledged[shard] = j.writeUntilFailure(shard) })
				}
				writers.Wait()
				time.Sleep(noticeMax)
				if !hasGrown(j, 0) || hasGrown(j, d.shard) {
					t.Errorf("the first shard should have another voter, and the last one none:\n%s", d.shown())
					return
				}
				d.staysInUse("at first")
				if test.restarts {
					d.restart()
					time.Sleep(noticeMax)
					d.staysInUse("after a restart")
				}
				_, err = j.operator.AddShards(j.ctx, shards+1)
				must(err)
				time.Sleep(noticeMax)
				d.staysInUse("with another shard")

				var alone []ashlar.ShardID
				for shard := range ashlar.ShardID(shards) {
					if !hasGrown(j, shard) {
						alone = append(alone, shard)
					}
				}
				incomplete := [][]ashlar.ShardID{alone[1:]}
				if test.hosts == 2 { // the other shards would lose their majority
					incomplete = append(incomplete, alone)
				}
				for _, named := range incomplete {
					var rejection recovery.Refusal
					if err := d.recoverShards(dir, named); !errors.As(err, &rejection) || !strings.Contains(string(rejection), "no replica elsewhere") {
						t.Errorf("recovery of only the shards %v: %v", named, err)
					}
				}
				d.staysInUse("after a rejected recovery")

				d.recover(dir)
				time.Sleep(2 * noticeMax)
				if row, err := j.rows.Get(j.ctx, d.shard, d.key); err != nil || !bytes.Equal(row.Value, d.value) {
					t.Errorf("the damaged row is not back: %v", err)
				}
				for shard, keys := range acknowledged {
					if len(keys) == 0 {
						t.Errorf("shard %d has accepted no write", shard)
					}
					for _, key := range keys {
						if _, err := j.rows.Get(j.ctx, ashlar.ShardID(shard), key); err != nil {
							t.Errorf("shard %d lacks %s: %v", shard, key, err)
						}
					}
				}
				d.says(false, "damaged", "SHARDS_", "REPLICAS_")
			})
		})
	}
}
