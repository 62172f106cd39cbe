package auditlog

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var errDown = ashlar.E("test", "", ashlar.Unavailable, nil)

// world is metadata, an audit bucket and a quorum, in virtual time.
type world struct {
	*testing.T
	rows              meta.Store
	random            *rand.Rand
	pacer             clocktest.Pacer
	flaky, bucketDown atomic.Bool
	full              atomic.Bool
	commits, scans    atomic.Int64
	// spread allows other shards than 0, and othersDown fails them.
	spread, othersDown  atomic.Bool
	fetched, recordRows atomic.Int64
	generation          atomic.Uint64
	objects             sync.Map // *lockedObject by key

	mu       sync.Mutex
	commands []string
}

type lockedObject struct {
	content []byte
	until   time.Time
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) { test(&world{T: t, rows: metatest.NewModel(), random: seedtest.Rand(t)}) })
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.random.Int64N(int64(d))) }

func (w *world) fault() error {
	if w.flaky.Load() && w.random.IntN(4) == 0 {
		return errDown
	}
	return nil
}

func (w *world) Create(context.Context) (string, error) {
	if w.bucketDown.Load() {
		return "", errDown
	}
	return "created", w.fault()
}

func (w *world) Put(_ context.Context, b *audit.Batch, content []byte) error {
	if w.bucketDown.Load() {
		return errDown
	}
	w.objects.Store(b.Key, &lockedObject{content, b.LockedUntil})
	return w.fault()
}

func (w *world) object(b *audit.Batch) (*lockedObject, error) {
	if o, ok := w.objects.Load(b.Key); ok {
		return o.(*lockedObject), nil
	}
	return &lockedObject{}, ashlar.E("test", "", ashlar.NotFound, nil)
}

func (w *world) Get(_ context.Context, b *audit.Batch) ([]byte, error) {
	w.fetched.Add(1)
	o, err := w.object(b)
	return o.content, err
}

func (w *world) LockedUntil(_ context.Context, b *audit.Batch) (time.Time, error) {
	o, err := w.object(b)
	return o.until, err
}

func (w *world) Locked(_ context.Context, _, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		w.objects.Range(func(key, o any) bool {
			return !strings.HasPrefix(key.(string), prefix) || time.Now().After(o.(*lockedObject).until) || yield(key.(string), nil)
		})
	}
}

func (w *world) CollectAudit(_ context.Context, collected []string) (records [][]byte, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commands = slices.DeleteFunc(w.commands, func(id string) bool { return slices.Contains(collected, id) })
	for _, id := range w.commands[:min(3, len(w.commands))] {
		records = append(records, (&audit.Record{Time: time.Now(), Request: id, Resource: id, Result: audit.OK}).Append(nil))
	}
	return records, w.fault()
}

// link is a gateway's connection to the metadata.
type link struct {
	meta.Store
	w    *world
	dead atomic.Bool
}

func (k *link) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if k.w.flaky.Load() {
		time.Sleep(k.w.upTo(100 * time.Millisecond))
	}
	if k.dead.Load() || shard != 0 && k.w.othersDown.Load() || k.w.fault() != nil {
		return errDown
	}
	if k.w.full.Load() && !meta.OptionsOf(ctx).Removal {
		return ashlar.E("test", "", ashlar.Full, nil)
	}
	k.w.commits.Add(1)
	if err := k.Store.Commit(ctx, shard, txn); err != nil {
		return err
	}
	return k.w.fault() // the reply is lost
}

func (k *link) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	k.w.scans.Add(1)
	if shard != 0 && !k.w.spread.Load() {
		k.w.Errorf("shard %d is read", shard)
	}
	if shard != 0 && k.w.othersDown.Load() {
		return meta.ScanPage{}, errDown
	}
	page, err := k.Store.Scan(ctx, shard, req)
	if bytes.HasPrefix(req.Start, row.AuditKey(sortRecord, nil)) {
		k.w.recordRows.Add(int64(len(page.Rows)))
	}
	return page, err
}

type gateway struct {
	*Log
	*link
	stop func()
}

// idleLog returns a log that does not run.
func (w *world) idleLog() (*Log, *link) {
	k := &link{Store: w.rows, w: w}
	s := store.New(k, nil, func() *topology.Map {
		return &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 4), Generation: w.generation.Load()}
	}, store.Options{Log: slog.New(slog.DiscardHandler)})
	l := New(Config{Queues: s.Events(), Meta: k, Objects: w, Quorum: w, Gateway: "g", Operator: "operator"})
	l.KeepBytes = 400 << 10
	w.Cleanup(s.Close)
	return l, k
}

func (w *world) gateway() *gateway {
	l, k := w.idleLog()
	ctx, cancel := context.WithCancel(ashlar.WithPacer(w.Context(), &w.pacer))
	var running sync.WaitGroup
	running.Go(func() { l.Run(ctx) })
	g := &gateway{l, k, sync.OnceFunc(func() { cancel(); running.Wait() })}
	w.Cleanup(g.stop)
	synctest.Wait()
	return g
}

func (g *gateway) kill() { g.dead.Store(true); g.stop() }

func (g *gateway) withBucket(targets ...string) *gateway {
	g.w.must(g.ChangeSettings(g.w.Context(), nil, func(s *audit.Settings) error {
		*s = audit.Settings{Bucket: "log", Days: 1, Notify: targets}
		return nil
	}))
	return g
}

func (g *gateway) change(name string) error {
	ctx, c := g.w.Context(), g.Begin(audit.Record{Action: "s3:CreateBucket", Resource: name})
	err := g.View(meta.Options{}, c).Commit(ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: row.BucketKey(name), Value: []byte{1}}}})
	if err == nil {
		g.Finish(ctx, c, audit.OK)
	}
	return err
}

func (g *gateway) changes(n int) {
	for i := range n {
		g.w.must(g.change(fmt.Sprint(i)))
	}
}

func (g *gateway) gets(n int, key string) {
	g.Prepare(time.Now())
	for range n {
		g.Request(&audit.Record{Time: time.Now(), Account: "1", Action: "s3:GetObject", Resource: key, Result: audit.OK})
	}
}

type response struct {
	audit.Verifier
	lines     [][]byte
	resources map[string]int
}

func (r *response) Flush() error                           { return nil }
func (r *response) Withholds(string, string) (bool, error) { return false, nil }

func (r *response) Line(v any) error {
	line, isRecord := v.(json.RawMessage)
	if !isRecord {
		line, err := json.Marshal(v)
		r.Add(line)
		return err
	}
	var rec audit.Record
	err := json.Unmarshal(line, &rec)
	r.Add(line)
	r.lines, r.resources[rec.Resource] = append(r.lines, line), r.resources[rec.Resource]+1
	return err
}

func (g *gateway) read(q audit.Query) *response {
	r := &response{resources: map[string]int{}}
	g.w.must(g.Read(g.w.Context(), q, r))
	r.Finish()
	return r
}

func (g *gateway) intact() *response {
	g.w.Helper()
	r := g.read(audit.Query{Verify: true})
	if len(r.Problems) > 0 {
		g.w.Error(r.Problems)
	}
	return r
}

func TestEachChangeOnceDespiteFaults(t *testing.T) {
	inWorld(t, func(w *world) {
		all := []*gateway{w.gateway().withBucket(), w.gateway(), w.gateway()}
		w.flaky.Store(true)
		const changes = 400
		var clients sync.WaitGroup
		for i := range changes {
			g := all[i%3]
			clients.Go(func() { _ = g.change(fmt.Sprint(i)) }) // the rows say what became of it
			w.mu.Lock()
			w.commands = append(w.commands, fmt.Sprint("command ", i))
			w.mu.Unlock()
			time.Sleep(w.upTo(600 * time.Millisecond))
			if i%10 == 0 {
				g.kill()
				all[i%3] = w.gateway()
			}
			if i%100 == 0 {
				all[0].intact()
			}
		}
		clients.Wait()
		w.flaky.Store(false)
		time.Sleep(3 * archiveEvery)
		r := all[0].intact()
		for i := range changes {
			_, err := w.rows.Get(w.Context(), 0, row.BucketKey(fmt.Sprint(i)))
			if n, command := r.resources[fmt.Sprint(i)], r.resources[fmt.Sprint("command ", i)]; n > 1 || (n == 1) != (err == nil) || command != 1 {
				w.Errorf("change %d (%v) has %d records, and the command %d", i, err, n, command)
			}
		}
		if left, _ := all[0].after(w.Context(), sortRecord, 0, 1); len(left) > 0 || r.Anchors < 2 {
			w.Errorf("%d rows are left, and the bucket has %d objects", len(left), r.Anchors)
		}
	})
}

func TestVerifyFindsDamage(t *testing.T) {
	set := func(w *world, puts []meta.Put, deletes ...[]byte) {
		w.must(w.rows.Commit(w.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: puts, Deletes: deletes}))
	}
	record := func(seq uint64, line []byte) []meta.Put {
		return []meta.Put{{Key: seqKey(sortRecord, seq), Value: line}}
	}
	forged := func(w *world, line []byte) []byte {
		var r audit.Record
		w.must(json.Unmarshal(line, &r))
		r.Actor = "mallory"
		line, _ = audit.Link{Seq: r.Seq - 1, Hash: r.Prev}.Chain(r.Append(nil))
		return line
	}
	// Records 1 to 3 are in the bucket, 4 to 6 in rows, and 7 is a batch.
	for want, damage := range map[string]func(w *world, lines [][]byte){
		"record 5 is missing":        func(w *world, _ [][]byte) { set(w, nil, seqKey(sortRecord, 5)) },
		"record 7 is missing":        func(w *world, _ [][]byte) { set(w, nil, seqKey(sortRecord, 7)) },
		"records 1 to 3 are missing": func(w *world, _ [][]byte) { set(w, nil, seqKey(sortObject, 3)) },
		"record 5 is unreadable":     func(w *world, _ [][]byte) { set(w, record(5, []byte("{"))) },
		"5 was changed: it does not": func(w *world, l [][]byte) { set(w, record(5, bytes.Replace(l[4], []byte("OK"), []byte("No"), 1))) },
		"5 was changed: record 6":    func(w *world, l [][]byte) { set(w, record(5, forged(w, l[4]))) },
		"7 was changed: it is not":   func(w *world, l [][]byte) { set(w, record(7, forged(w, l[6]))) },
		"is missing from the audit":  func(w *world, _ [][]byte) { w.objects.Clear() },
		"record 3 existed, and is not in": func(w *world, _ [][]byte) {
			set(w, []meta.Put{put(row.AuditKey(sortTail, nil), tail{Expired: audit.Link{Seq: 4}})})
		},
		"rewritten at or before record 3": func(w *world, _ [][]byte) {
			set(w, nil, row.AuditKey(sortHead, nil), row.AuditKey(sortTail, nil), seqKey(sortObject, 3))
			w.gateway().changes(7)
		},
		"bucket was changed": func(w *world, _ [][]byte) {
			for key := range w.Locked(w.Context(), "", "requests/") {
				o, _ := w.object(&audit.Batch{Key: key})
				o.content[4]++
			}
		},
	} {
		inWorld(t, func(w *world) {
			g := w.gateway().withBucket()
			for range 2 {
				g.changes(3)
				time.Sleep(time.Second)
			}
			g.gets(1, "k")
			time.Sleep(2 * pollEvery)
			damage(w, g.intact().lines)
			if got := g.read(audit.Query{Verify: true}).Problems; !strings.Contains(fmt.Sprint(got), want) {
				w.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestLossIsInTheLog(t *testing.T) {
	inWorld(t, func(w *world) {
		reader, g := w.gateway().withBucket(), w.gateway()
		want := func(when string, requests, lost, interruptions int64) {
			time.Sleep(2 * markerLife)
			if r := reader.intact(); r.Requests != requests || r.Lost != lost || r.Interruptions != interruptions {
				w.Errorf("%s: %d requests, %d lost, %d interruptions", when, r.Requests, r.Lost, r.Interruptions)
			}
		}
		g.gets(5, "k")
		g.stop()
		want("after a stop", 5, 0, 0)
		g = w.gateway()
		g.gets(1, "k")
		g.kill()
		want("after a crash", 5, 0, 1)
		w.bucketDown.Store(true)
		g = w.gateway()
		g.gets(3, "k")
		g.stop()
		long := strings.Repeat("k", 1000)
		sent := racetest.Scaled(integrationtest.Scaled[int64](t, batchesMax, 2), 2) * batchBytes / 1000
		reader.gets(int(sent), long)
		w.bucketDown.Store(false)
		w.generation.Add(1)
		time.Sleep(2 * markerLife)
		if r := reader.intact(); r.Requests+r.Lost != 5+3+sent || r.Lost < 3 || r.Interruptions != 2 {
			w.Errorf("after an outage and a recovery: %d requests, %d lost, %d interruptions", r.Requests, r.Lost, r.Interruptions)
		}
		w.commits.Store(0)
		w.scans.Store(0)
		time.Sleep(100 * pollEvery)
		if w.commits.Load() != 0 || w.scans.Load() > 101 {
			w.Errorf("an idle gateway made %d commits and %d scans", w.commits.Load(), w.scans.Load())
		}
	})
}

func TestCrashAfterSignIns(t *testing.T) {
	for name, c := range map[string]struct {
		result         string
		full, recovers bool
		pause          time.Duration
		sent, recorded int
		waiting        string // empty without an interruption
	}{
		"failed":          {result: "AccessDenied", sent: 50, recorded: 50},
		"above the limit": {result: "AccessDenied", sent: failuresBurst + 7, pause: 2 * pollEvery, recorded: failuresBurst, waiting: "7"},
		"full, at once":   {result: audit.OK, full: true, sent: 1, waiting: "1"},
		"full, later":     {result: audit.OK, full: true, sent: 3, pause: time.Hour, waiting: "3"},
		"no longer full":  {result: audit.OK, full: true, recovers: true, sent: 3, pause: 2 * markerIdle, recorded: 3},
	} {
		inWorld(t, func(w *world) {
			reader, g := w.gateway(), w.gateway()
			w.full.Store(c.full)
			for range c.sent {
				ctx, change := w.Context(), g.Begin(audit.Record{Action: "console:SignIn", Resource: "ann"})
				g.Finish(ctx, change, c.result)
			}
			w.full.Store(c.full && !c.recovers)
			time.Sleep(c.pause)
			g.kill()
			time.Sleep(2 * markerLife)
			var interruption audit.Record
			for _, line := range reader.read(audit.Query{Action: audit.ActionInterrupted}).lines {
				w.must(json.Unmarshal(line, &interruption))
			}
			if n := reader.intact().resources["ann"]; n != c.recorded || interruption.Details["Waiting"] != c.waiting {
				w.Errorf("%s: %d records, and the interruption %v", name, n, interruption.Details)
			}
		})
	}
}

func TestFailuresAreBounded(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway()
		fail := func(r audit.Record) {
			ctx, c := w.Context(), g.Begin(r)
			g.Finish(ctx, c, "AccessDenied")
		}
		for range 2000 {
			fail(audit.Record{Source: "192.0.2.1", Resource: "one"})
		}
		for i := range 2000 {
			fail(audit.Record{Source: fmt.Sprint(i), Resource: "many"})
		}
		fail(audit.Record{Actor: "ann", Account: "1", Resource: "user"})
		time.Sleep(2 * lossEvery)
		r := g.intact()
		if n := r.resources; n["one"] != failuresBurst || n["one"]+n["many"] != anonymousBurst || n["user"] != 1 || r.Lost != 4000-anonymousBurst {
			w.Errorf("recorded %v, lost %d", n, r.Lost)
		}
	})
}

// inMetadata is the size of the chained records that have not moved to the bucket.
func (g *gateway) inMetadata() int64 {
	st, err := g.load(g.w.Context())
	g.w.must(err)
	return st.head.Value.Bytes - st.tail.Value.Bytes
}

func TestAFullLogCreatesABucketAndDropsNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway()
		g.changes(100)
		time.Sleep(time.Minute)
		if s, err := g.Settings(w.Context()); err != nil || s.Bucket != "" {
			w.Errorf("a small log has the settings %+v: %v", s, err)
		}
		g.changes(2000)
		time.Sleep(2 * time.Minute)
		if s, err := g.Settings(w.Context()); err != nil || s.Bucket != "created" || s.Days != defaultDays {
			w.Errorf("a full log has the settings %+v: %v", s, err)
		}
		if r := g.intact(); r.First != 1 || r.Records != 2101 || r.Dropped != 0 || g.inMetadata() != 0 {
			w.Errorf("%d records from %d, %d dropped, %d bytes in the metadata", r.Records, r.First, r.Dropped, g.inMetadata())
		}
	})
}

func TestOldRecordsLeave(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway().withBucket()
		g.changes(2000)
		time.Sleep(time.Minute)
		w.pacer.Idle(23 * time.Hour)
		g.changes(2)
		if first, recent := g.intact().First, g.read(audit.Query{Since: time.Now().Add(-time.Hour)}); first != 1 || len(recent.lines) != 2 {
			w.Errorf("while it is locked, the log begins at %d, and has %d recent records", first, len(recent.lines))
		}
		w.pacer.Idle(3 * time.Hour)
		if g.intact().First != 2001 {
			w.Errorf("after the lock, the log begins at %d", g.intact().First)
		}
	})
}

func TestABurstLeavesWithoutPauses(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of records")
	}
	inWorld(t, func(w *world) {
		g := w.gateway()
		g.changes(5000)
		time.Sleep(2 * chainEvery)
		if size := g.inMetadata(); size > g.KeepBytes {
			w.Errorf("the records take %d bytes of the metadata, want at most %d", size, g.KeepBytes)
		}
	})
}

func TestTargetsGetAllRecordsInOrder(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway().withBucket("siem")
		var chain audit.Verifier
		requests, back := 0, time.Now().Add(time.Minute)
		sender := g.Sender(notifyqueue.AuditQueue("siem"), g.Deliver(func(_ context.Context, e *notify.Event) error {
			if time.Now().Before(back) {
				return errDown
			}
			var message struct{ AuditRecords []json.RawMessage }
			body, _ := e.Record("")
			if err := json.Unmarshal(body, &message); err != nil || len(body) > 1e6 {
				w.Errorf("a message of %d bytes: %v", len(body), err)
			}
			for _, line := range message.AuditRecords {
				if bytes.HasPrefix(line, []byte(`{"seq"`)) {
					chain.Add(line)
				} else {
					requests++
				}
			}
			return nil
		}))
		g.changes(300)
		g.gets(1100, strings.Repeat("k", 1000))
		time.Sleep(2 * pollEvery)
		removal := audit.NewChange(audit.Record{})
		w.must(g.ChangeSettings(w.Context(), removal, func(s *audit.Settings) error { s.Notify = nil; return nil }))
		g.intact()
		g.changes(5)
		ctx, cancel := context.WithTimeout(w.Context(), 3*time.Minute)
		defer cancel()
		sender.Run(ctx)
		if !chain.Finish() || chain.Records != 302 || requests != 1100 {
			w.Errorf("%d records, %d requests: %v", chain.Records, requests, chain.Problems)
		}
	})
}

func FuzzRecord(f *testing.F) {
	for _, text := range []string{"", "a\x1b[2J\n\"\\\x7f", "é\u202e😀\xff", `,"hash":"x"}`, strings.Repeat("x", 1<<20)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		line, _ := audit.Link{}.Chain((&audit.Record{Resource: text, Details: map[string]string{text: text, "hash": ""}}).Append(nil))
		var got audit.Record
		var v audit.Verifier
		v.Add(line)
		if json.Unmarshal(line, &got) != nil || !v.Finish() || len(line) > 16<<10 || bytes.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' }) ||
			len(text) <= 1024 && got.Resource != string([]rune(text)) {
			t.Errorf("%.2000s: %v", line, v.Problems)
		}
	})
}
