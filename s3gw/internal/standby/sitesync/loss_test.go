package sitesync

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A write to a bucket without marks is not logged, and the standby would be called complete without it.
func TestStandbyGetsTheMarksThatItLacks(t *testing.T) {
	for name, prepare := range map[string]func(t *testing.T, w *world, east, west *site) (unmarked *site){
		"its own scan did not end": func(t *testing.T, w *world, east, west *site) *site {
			w.tap.Store(new(func(operation string, _ []byte) error {
				if operation == opList {
					return errLink
				}
				return nil
			}))
			w.must(east.any().Add(t.Context(), "west", 0))
			w.cut.Store(true)
			west.promote(true)
			w.cut.Store(false)
			w.await("east has stepped down", func() bool { return east.status().Role == standby })
			w.tap.Store(nil)
			return east
		},
		"a recovery lost them": func(t *testing.T, w *world, _, west *site) *site {
			w.pair(0)
			west.halt()
			repair := store.New(west.rows, west.stripes, west.m.Load, store.Options{})
			defer repair.Close()
			jobs := repair.Jobs()
			for _, c := range west.rows.log {
				for _, put := range c.txn.Puts {
					if put.Key[0] == row.KindMark {
						w.must(jobs.Commit(t.Context(), c.shard, &meta.Txn{Deletes: [][]byte{put.Key}}))
					}
				}
			}
			west.changeMap(func(m *topology.Map) { m.Generation++ })
			west.start()
			return west
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				w.must(east.createBucket("bucket", ""))
				unmarked := prepare(t, w, east, west)
				w.sync()
				unmarked.promote(false)
				unmarked.put("bucket", "k", "logged")
				w.sync()
				unmarked.other().has("bucket", "k", "logged")
			})
		})
	}
}

func TestNoWriteGoesIntoAKeptCopy(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "old", "x")
		w.pair(time.Hour)
		east.remove("bucket", "old", "")
		w.sync()
		w.tap.Store(new(func(operation string, _ []byte) error {
			for _, g := range *west.gateways.Load() {
				if operation == opPut { // clients use the bucket just before it is renamed
					_, _ = g.store.HeadBucket(ctx, "bucket")
				}
			}
			return nil
		}))
		w.must(errors.Join(east.any().store.DeleteBucket(ctx, "bucket"), east.createBucket("bucket", "")))
		west.promote(false)
		for i, g := range *west.gateways.Load() {
			_, err := g.put(ctx, store.PutRequest{Bucket: "bucket", Key: fmt.Sprint(i)}, "new")
			w.must(err)
		}
		w.sync()
		for i := range *west.gateways.Load() {
			east.has("bucket", fmt.Sprint(i), "new")
		}
	})
}

// A gateway or host frees the content to which it finds no reference.
func TestKeptCopyIsReferredToAfterASplit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, g := t.Context(), west.any()
		go g.store.RunPartitions(g.ctx, 1<<30)
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "k", "kept")
		w.pair(time.Hour)
		o, err := g.store.HeadObject(ctx, "bucket", "k", "")
		w.must(err)
		references := store.NewReferences(west.rows)
		check := func() {
			t.Helper()
			if found, err := references.Refers(ctx, o.Bucket, "k", o.Extents); err == nil && !found[0] {
				t.Fatal("nothing refers to the content")
			}
		}
		check() // it remembers the name and the layout
		east.remove("bucket", "k", "")
		w.must(east.any().store.DeleteBucket(ctx, "bucket"))
		w.sync()
		kept := west.status().KeptBuckets[0]
		for partition := range 2 {
			w.must(g.store.SplitPartition(ctx, kept, partition))
			for range 15 {
				time.Sleep(time.Second)
				check()
			}
		}
	})
}

// A host may know a bucket only by the name of a kept copy that is long gone.
func TestBucketThatReturnsAfterItsKeptCopyIsReferredTo(t *testing.T) {
	if testing.Short() {
		t.Skip("polls for minutes of virtual time")
	}
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "k", "content")
		w.pair(time.Hour)
		references := store.NewReferences(west.rows)
		check := func(bucket string) {
			t.Helper()
			time.Sleep(2 * time.Minute) // only the name is remembered for so long
			o, err := west.any().store.HeadObject(ctx, bucket, "k", "")
			w.must(err)
			if found, err := references.Refers(ctx, o.Bucket, "k", o.Extents); err != nil || !found[0] {
				t.Fatalf("nothing refers to the content of %s: %v", bucket, err)
			}
		}
		restore := east.snapshot()
		east.remove("bucket", "k", "")
		w.must(east.any().store.DeleteBucket(ctx, "bucket"))
		w.sync()
		kept := west.status().KeptBuckets[0]
		check(kept)
		west.remove(kept, "k", "")
		w.must(west.any().store.DeleteBucket(ctx, kept))
		east.halt()
		restore()
		east.start()
		w.await("the restored site stops", func() bool { return east.status().Problem != "" })
		east.promote(true)
		w.sync()
		check("bucket")
	})
}

// A subject can have entries in two shards, so one batch can carry two of its states in any order.
func TestOvertakenWriteReturnsWithItsSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, from, to := t.Context(), east.any(), west.any()
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		w.cut.Store(true)
		var states []*sitestore.VersionState
		for _, content := range []string{"first", "second"} {
			o := east.put("bucket", "k", content)
			v, err := from.objects.Export(ctx, writegate.Object{Bucket: "bucket", BucketID: o.Bucket, Key: "k"})
			w.must(err)
			states = append(states, v)
		}
		st, err := to.current(ctx)
		w.must(err)
		for _, v := range []*sitestore.VersionState{states[1], states[0]} {
			content, err := from.objects.OpenPart(ctx, v, 0)
			w.must(err)
			_, err = to.objects.Put(ctx, st.Step, v, content)
			w.must(errors.Join(err, content.Close()))
		}
		west.promote(true)
		w.cut.Store(false)
		w.sync()
		west.has("bucket", "k", "second")
		east.has("bucket", "k", "second")
	})
}

func TestLeavingKeepsWhatIsDelayed(t *testing.T) {
	for _, force := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", ""))
			east.put("bucket", "k", "the last copy")
			w.pair(time.Hour)
			east.remove("bucket", "k", "")
			w.sync()
			if !force {
				w.must(east.any().Remove(t.Context(), false))
			}
			w.must(west.any().Remove(t.Context(), force))
			west.has("bucket", "k", "the last copy")
			if all := west.conflicts(); len(all) != 1 || all[0].Kind != replication.ConflictDeletion {
				t.Errorf("force %t: the conflicts are %+v", force, all)
			}
		})
	}
}

// The restored site had not sent the version yet, and no site has its tombstone any more.
func TestVersionThatARestoreRevivesIsReported(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		w.cut.Store(true)
		east.put("bucket", "k", "deleted")
		restore := east.snapshot()
		w.cut.Store(false)
		east.remove("bucket", "k", "")
		w.sync()
		west.halt()
		west.wipe()
		west.start()
		w.sync()
		east.halt()
		restore()
		east.start()
		west.promote(true)
		w.sync()
		if all := west.conflicts(); len(all) != 1 || all[0].Kind != replication.ConflictDeletion {
			t.Errorf("the conflicts are %+v", all)
		}
	})
}

// Repair skips a stripe to which nothing refers, so no earlier lookup may hide a bucket that has returned.
func TestBucketThatReturnsIsReferredToAtOnce(t *testing.T) {
	for _, known := range []string{"as gone", "as gone, without its name", "in other slots"} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			ctx, references := t.Context(), store.NewReferences(west.rows)
			w.must(east.createBucket("bucket", ""))
			w.pair(time.Hour)
			b, err := west.any().store.Access(ctx, "bucket")
			w.must(err)
			ask := func(key string, extents []ashlar.Extent) bool {
				found, err := references.Refers(ctx, b.ID, key, extents)
				w.must(err)
				return found[0]
			}
			const keys = 8
			for n := range keys {
				east.put("bucket", fmt.Sprint(n), "content")
			}
			restore := east.snapshot()
			for n := range keys {
				east.remove("bucket", fmt.Sprint(n), "")
			}
			w.sync()
			began := time.Now()
			ask("0", make([]ashlar.Extent, 1))
			w.must(east.any().store.DeleteBucket(ctx, "bucket"))
			w.sync()
			switch known {
			case "in other slots":
				west.changeMap(func(m *topology.Map) { m.Settings.BucketShards = 7 })
			case "as gone, without its name":
				entry, err := west.rows.Scan(ctx, 0, metadb.Under(row.LeaseKey("index bucket\x00i"), 1))
				w.must(err)
				w.must(west.rows.Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{entry.Rows[0].Key}}))
				fallthrough
			default:
				references, began = store.NewReferences(west.rows), time.Now()
				ask("0", make([]ashlar.Extent, 1))
			}
			east.halt()
			restore()
			east.start()
			w.await("the restored site stops", func() bool { return east.status().Problem != "" })
			east.promote(true)
			w.sync()
			if took := time.Since(began); took >= time.Minute {
				t.Fatalf("the return took %v, so the lookup is forgotten anyway", took)
			}
			for n := range keys {
				o, err := west.any().store.HeadObject(ctx, "bucket", fmt.Sprint(n), "")
				w.must(err)
				if !ask(fmt.Sprint(n), o.Extents) {
					t.Errorf("known %s: nothing refers to the content of key %d", known, n)
				}
			}
		})
	}
}
