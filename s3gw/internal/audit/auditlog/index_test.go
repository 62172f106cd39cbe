package auditlog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store/row"
)

func (w *world) commit(shard ashlar.ShardID, txn *meta.Txn) {
	w.Helper()
	txn.ID = ashlar.RequestID(ashlar.NewID())
	w.must(w.rows.Commit(w.Context(), shard, txn))
}

func (w *world) rowsOf(shard ashlar.ShardID, sort byte) []meta.Row {
	page, err := w.rows.Scan(w.Context(), shard, meta.ScanRequest{Start: row.AuditKey(sort, nil), End: row.AuditKey(sort+1, nil)})
	w.must(err)
	return page.Rows
}

// startAt makes an empty log continue after a record.
func (w *world) startAt(seq uint64) {
	w.spread.Store(true)
	last := audit.Link{Seq: seq}
	w.commit(0, &meta.Txn{Puts: []meta.Put{put(row.AuditKey(sortHead, nil), head{Last: last}), put(row.AuditKey(sortTail, nil), tail{Expired: last, Moved: seq})}})
}

func recordOf(account string) *audit.Record {
	return &audit.Record{Time: time.Now(), Account: account, Bucket: "of-" + account, Action: "s3:PutBucketPolicy", Result: audit.OK}
}

// pendOf commits a record for each account, and then some of other accounts.
func (w *world) pendOf(others int, accounts ...string) {
	txn := &meta.Txn{}
	for i := range others {
		accounts = append(accounts, fmt.Sprint("other", i))
	}
	for _, account := range accounts {
		txn.Puts = append(txn.Puts, recordOf(account).Txn().Puts...)
	}
	w.commit(0, txn)
}

func (g *gateway) batchOf(accounts ...string) {
	for _, account := range accounts {
		g.Request(recordOf(account))
	}
	g.w.must(g.flush(g.w.Context(), true))
}

// cost returns the records that a query finds, and the objects and rows of records that it reads.
func (g *gateway) cost(q audit.Query) [3]int64 {
	g.w.fetched.Store(0)
	g.w.recordRows.Store(0)
	found := len(g.read(q).lines)
	return [3]int64{int64(found), g.w.fetched.Load(), g.w.recordRows.Load()}
}

func TestQueriesSkipOthersRows(t *testing.T) {
	for _, blocks := range racetest.Sample([]int{2, 10}, 2) {
		inWorld(t, func(w *world) {
			l, k := w.idleLog()
			g := &gateway{Log: l, link: k}
			for range 2 {
				w.pendOf(blocks*blockRecords/2-1, "ann")
				g.intact()
			}
			for _, q := range []audit.Query{{Account: "ann"}, {Bucket: "of-ann", Requests: true}} {
				if got := g.cost(q); got != [3]int64{2, 0, 2} {
					w.Errorf("%d blocks, %+v: found, objects and rows are %v", blocks, q, got)
				}
			}
		})
	}
}

func TestQueriesSkipOthersObjects(t *testing.T) {
	for _, minutes := range racetest.Sample([]int{5, 30}, 2) {
		inWorld(t, func(w *world) {
			w.startAt(shardRecords - 20)
			g := w.gateway().withBucket()
			for i := range minutes {
				if i == 2 {
					w.pendOf(0, "ann")
				}
				if i == 4 {
					g.batchOf("ann")
				}
				w.pendOf(5)
				g.batchOf("bob", "eve")
				time.Sleep(2 * archiveEvery)
			}
			for q, want := range map[audit.Query][3]int64{
				{Account: "ann"}: {1, 1}, {Bucket: "of-ann"}: {1, 1}, {Account: "nobody", Requests: true}: {},
				{Account: "ann", Requests: true}: {2, 3}, {Bucket: "of-ann", Requests: true}: {2, 3},
			} {
				if got := g.cost(q); got != want {
					w.Errorf("%d minutes, %+v: found, objects and rows are %v, want %v", minutes, q, got, want)
				}
			}
			g.intact()
			if len(w.rowsOf(0, sortObjectIndex)) > 3 || len(w.rowsOf(1, sortObjectIndex)) < minutes-3 {
				w.Errorf("the shards have %d and %d indexes", len(w.rowsOf(0, sortObjectIndex)), len(w.rowsOf(1, sortObjectIndex)))
			}
			w.othersDown.Store(true)
			if got := g.cost(audit.Query{Account: "ann", Requests: true}); got[0] != 2 {
				w.Errorf("without the shard of the indexes, a query finds %d records", got[0])
			}
			if g.Read(w.Context(), audit.Query{Verify: true}, &response{resources: map[string]int{}}) == nil {
				w.Error("indexes that cannot be read count as verified")
			}
			w.othersDown.Store(false)
			g.stop()
			time.Sleep(28 * time.Hour)
			w.gateway()
			time.Sleep(time.Minute)
			if len(w.rowsOf(0, sortObjectIndex))+len(w.rowsOf(1, sortObjectIndex)) > 0 {
				w.Error("indexes outlast their objects")
			}
		})
	}
}

func TestVerifyFindsAWrongIndex(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of records")
	}
	empty := termSet{}.encode()
	replace := func(w *world, sort byte, withSum bool) {
		old := w.rowsOf(0, sort)[0]
		txn := &meta.Txn{Deletes: [][]byte{old.Key}, Puts: []meta.Put{{Key: old.Key, Value: empty}}}
		last := seqOf(&old)
		if withSum {
			var o stored[object]
			txn.Puts[0].Key = indexKey(sort, last, sumOf(last, empty))
			first := w.rowsOf(0, sortObject)[0]
			if sort == sortObjectIndex {
				w.must(o.decode(&first))
				o.Value.IndexRow.Sum = sumOf(last, empty)
				txn.Puts = append(txn.Puts, put(first.Key, o.Value))
			}
		}
		w.commit(0, txn)
	}
	for name, c := range map[string]struct {
		damage func(*world, *gateway)
		want   string
		// forged indexes have a correct checksum. Only a verification can notice them.
		forged bool
	}{
		"damaged block":  {func(w *world, _ *gateway) { replace(w, sortBlockIndex, false) }, "the index of records 257 to 512 is damaged", false},
		"forged block":   {func(w *world, _ *gateway) { replace(w, sortBlockIndex, true) }, "the index disagrees with record 257", true},
		"damaged object": {func(w *world, _ *gateway) { replace(w, sortObjectIndex, false) }, "disagrees with its records", false},
		"forged object":  {func(w *world, _ *gateway) { replace(w, sortObjectIndex, true) }, "disagrees with its records", true},
		"forged batch": {func(w *world, g *gateway) {
			g.Request(recordOf("ann"))
			clear(g.requests.batches[0].terms)
			g.batchOf()
		}, "the index in record 513 disagrees", true},
	} {
		inWorld(t, func(w *world) {
			g := w.gateway().withBucket()
			w.pendOf(blockRecords-1, "ann")
			time.Sleep(2 * pollEvery)
			w.pendOf(blockRecords-1, "ann")
			g.intact()
			c.damage(w, g)
			if got := g.read(audit.Query{Verify: true}).Problems; !strings.Contains(fmt.Sprint(got), c.want) {
				w.Errorf("%s: the problems are %q", name, got)
			}
			if found := g.cost(audit.Query{Account: "ann"})[0]; !c.forged && found != 2 {
				w.Errorf("%s: a query finds %d of 2 records", name, found)
			}
		})
	}
}

func TestTheIndexOfAnObjectIsBounded(t *testing.T) {
	var lines []byte
	for batch := range 3 {
		terms := termSet{}
		for i := range requestTermsMax / 2 {
			terms.add(&audit.Record{Account: fmt.Sprint(batch, " ", i)}, requestBit)
		}
		lines = append((&audit.Record{Batch: &audit.Batch{Index: terms.encodeText()}}).Append(lines), '\n')
		all, _ := decodeTerms(indexOfObject(lines))
		if !hasAny(all, wantedBy(&audit.Query{Account: fmt.Sprint(batch, " 1"), Requests: true})) || len(all) > requestTermsMax {
			t.Errorf("with %d batches, the index has %d terms, or lacks one", batch+1, len(all))
		}
	}
}

// The model is the whole log, filtered. What varies: where the records are, which indexes an older
// release has left out or a recovery has lost, names that a line cannot hold, and the faults of two gateways.
func TestIndexedQueriesOmitNothing(t *testing.T) {
	names := []string{"ann", "bob", "eve", "é\xff", strings.Repeat("x", 2000)}
	for _, seed := range []uint64{2, 0, 1, 3}[:racetest.Scaled(integrationtest.Scaled(t, 4, 1), 1)] {
		inWorld(t, func(w *world) {
			r := rand.New(rand.NewPCG(seed, 0))
			w.startAt(shardRecords - uint64(r.IntN(1000)))
			gateways := []*gateway{w.gateway(), w.gateway()}
			record := func() *audit.Record {
				rec := recordOf(fmt.Sprint("other", r.IntN(50)))
				*[]*string{&rec.Account, &rec.Owner, &rec.Bucket}[r.IntN(3)] = names[r.IntN(1+r.IntN(len(names)))]
				return rec
			}
			bucketAt := []int{0, 3, 6, 12}[seed]
			for step := range 12 {
				g := gateways[r.IntN(2)]
				if step == bucketAt {
					g.withBucket()
				}
				w.flaky.Store(true)
				w.othersDown.Store(r.IntN(4) == 0)
				for range r.IntN([]int{4, 40}[r.IntN(2)]) {
					w.commit(0, record().Txn())
					w.pendOf(r.IntN([]int{2, 40}[r.IntN(2)]))
					if step >= bucketAt && r.IntN(4) == 0 {
						g.Request(record())
					}
				}
				if step >= bucketAt && r.IntN(3) == 0 { // a batch of version 4
					b := &audit.Batch{Key: fmt.Sprint(audit.RequestsPrefix, step), Records: 1, From: time.Now().Add(-time.Second), To: time.Now()}
					if g.store(w.Context(), audit.Settings{Days: 1}, b, append(record().Append(nil), '\n')) == nil {
						w.commit(0, (&audit.Record{Time: time.Now(), Action: audit.ActionBatch, Batch: b}).Txn())
					}
				}
				time.Sleep(time.Duration(r.IntN(40)) * time.Second)
				w.flaky.Store(false)
				shard := ashlar.ShardID(r.IntN(2))
				if indexes := w.rowsOf(shard, []byte{sortBlockIndex, sortObjectIndex}[r.IntN(2)]); len(indexes) > 0 {
					w.commit(shard, &meta.Txn{Deletes: [][]byte{indexes[r.IntN(len(indexes))].Key}})
				}
				for step%6 == 5 && !g.compareQueries(r, names) {
				}
			}
			w.othersDown.Store(false)
			gateways[0].intact()
			if blocks := w.rowsOf(0, sortBlockIndex); len(blocks) > len(w.rowsOf(0, sortRecord))/blockRecords+1 {
				w.Errorf("seed %d: %d indexes outlast their rows", seed, len(blocks))
			}
		})
	}
}

// compareQueries reports false if the log has changed meanwhile.
func (g *gateway) compareQueries(r *rand.Rand, names []string) bool {
	var differences []string
	everything := g.read(audit.Query{Requests: true})
	records := make([]*audit.Record, len(everything.lines))
	for i, line := range everything.lines {
		records[i] = parse(line)
	}
	for _, name := range names {
		var stored audit.Record
		g.w.must(json.Unmarshal((&audit.Record{Bucket: name}).Append(nil), &stored))
		for _, q := range []audit.Query{{Account: stored.Bucket}, {Bucket: stored.Bucket}} {
			if q.Account != "" && r.IntN(4) == 0 {
				q.Bucket = "of-other1"
			}
			q.Requests = r.IntN(2) == 0
			if r.IntN(2) == 0 {
				q.After = everything.Head.Seq - uint64(r.IntN(600))
			}
			var want [][]byte
			seq := uint64(0)
			for i, rec := range records {
				if seq = max(seq, rec.Seq); seq > q.After && q.Matches(rec) && (rec.Seq != 0 || q.Requests) {
					want = append(want, everything.lines[i])
				}
			}
			if got := g.read(q).lines; !slices.EqualFunc(got, want, func(a, b []byte) bool { return bytes.Equal(bytes.TrimSpace(a), bytes.TrimSpace(b)) }) {
				differences = append(differences, fmt.Sprintf("%+v finds %d records, want %d", q, len(got), len(want)))
			}
		}
	}
	if differences == nil {
		return true
	}
	if now := g.read(audit.Query{Requests: true}); now.Head != everything.Head || now.First != everything.First {
		return false
	}
	g.w.Error(differences)
	return true
}
