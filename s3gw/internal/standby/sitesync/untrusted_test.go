package sitesync

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The primary's gateways have the site secret, so a standby must not rely on what their requests state.
func TestStandbyChecksWhatThePrimaryStates(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, from, to := t.Context(), east.any(), west.any()
		w.must(east.createBucket("bucket", ""))
		o := writegate.Object{Bucket: "bucket", BucketID: east.put("bucket", "k", "good").Bucket, Key: "k"}
		w.pair(time.Hour)
		w.cut.Store(true)
		st, err := to.current(ctx)
		w.must(err)

		// A repair of content that is intact.
		v, err := from.objects.Export(ctx, o)
		w.must(err)
		w.must(to.objects.Stage(ctx, v, 0, strings.NewReader("junk")))
		_, err = to.replaceContent(ctx, st, v, -1)
		w.must(err)
		west.keeps("bucket", "k", "good")

		// A repair while a failed read is no proof of a loss.
		hosts := []topology.Host{{ID: 1}, {ID: 2, State: topology.HostDown}, {ID: 3, State: topology.HostOut}, {ID: 4, State: topology.HostOut, Lost: true}}
		repairWith := func(disks ...topology.Disk) error {
			west.changeMap(func(m *topology.Map) { m.Hosts, m.Disks = hosts, disks })
			_, err := to.replaceContent(ctx, st, v, 0)
			return err
		}
		for _, disk := range []topology.Disk{{Host: 1, State: topology.DiskFailed}, {Host: 1, State: topology.DiskOut}, {Host: 2}, {Host: 3}} {
			wantError(t, repairWith(disk), "is offline")
		}
		w.must(repairWith(topology.Disk{Host: 1}, topology.Disk{Host: 4}, topology.Disk{Name: "replaced"}))
		west.changeMap(func(m *topology.Map) { m.Hosts, m.Disks = nil, nil })

		// An overwrite with the same ETag and other content.
		east.put("bucket", "k", "good")
		v, err = from.objects.Export(ctx, o)
		w.must(err)
		_, err = to.receiver(st, st.Step).Put(ctx, st.Step, v, strings.NewReader("junk"))
		w.must(err)
		west.keeps("bucket", "k", "good", "junk")

		// A second name for the bucket, and a setting that would exempt it from the gates.
		for name, settings := range map[string][]*row.Setting{"second": nil, "bucket": {{Name: store.SettingKept, Value: []byte("x")}}} {
			record, err := proto.Marshal(&row.Bucket{Format: row.Format, Id: o.BucketID[:], Settings: settings})
			w.must(err)
			if to.objects.PutBucket(ctx, st.Step, &sitestore.BucketState{Name: name, Record: record}) == nil {
				t.Errorf("the record of %q was accepted", name)
			}
		}

		// A handover that the standby's operator has not asked for.
		other := standing{Pair: st.Pair, Role: standby, Term: st.Term.next(st.Site, time.Now()), Token: st.Token}
		w.must(to.greet(ctx, &request{From: other}, &reply{}))
		time.Sleep(3 * tickEvery)
		if role := west.status().Role; role != standby {
			t.Errorf("the standby has become %s", role)
		}
	})
}

// forged returns a state whose row is changed.
func (w *world) forged(v *sitestore.VersionState, change func(*row.Object)) *sitestore.VersionState {
	m, out := &row.Object{}, *v
	w.must(proto.Unmarshal(v.Row, m))
	change(m)
	var err error
	out.Row, err = proto.Marshal(m)
	w.must(err)
	return &out
}

// receive gives a standby a version in the primary's name.
func (s *site) receive(v *sitestore.VersionState, content string) error {
	g := s.any()
	st, err := g.current(g.ctx)
	s.w.must(err)
	lacks, err := g.receiver(st, st.Step).Put(g.ctx, st.Step, v, nil)
	if lacks != nil {
		_, err = g.receiver(st, st.Step).Put(g.ctx, st.Step, v, strings.NewReader(content))
	}
	return err
}

// withProtectedObject runs a test with the state of bucket/k, which has the content "good" at both sites.
func withProtectedObject(t *testing.T, name string, test func(t *testing.T, w *world, west *site, v *sitestore.VersionState)) {
	t.Run(name, func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", ""))
			req := store.PutRequest{Bucket: "bucket", Key: "k"}
			req.User = map[string]string{"wrapped-key": "secret"}
			o, err := east.any().put(t.Context(), req, "good")
			w.must(err)
			w.pair(time.Hour)
			v, err := east.any().objects.Export(t.Context(), writegate.Object{Bucket: "bucket", BucketID: o.Bucket, Key: "k"})
			w.must(err)
			test(t, w, west, v)
		})
	})
}

func TestNoVersionGoesBeforeItsCopyIsStored(t *testing.T) {
	lowID := func(m *row.Object) { m.Version = append(make([]byte, 15), 1) }
	withProtectedObject(t, "the id is taken", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		w.must(west.receive(w.forged(v, func(m *row.Object) {
			lowID(m)
			m.NullVersion, m.EtagMd5 = false, make([]byte, 16)
		}), "junk"))
		wantError(t, west.receive(w.forged(v, lowID), "good"), "other content")
		west.keeps("bucket", "k", "good", "junk")
	})
	withProtectedObject(t, "the id is lower", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		commits := 0
		west.rows.hold.Store(new(func(_ ashlar.ShardID, txn *meta.Txn) {
			if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindObject }) {
				commits++
				west.keeps("bucket", "k", "good") // the gateway may end before any commit
			}
		}))
		w.must(west.receive(w.forged(v, lowID), "good"))
		if commits == 0 {
			t.Error("nothing was stored")
		}
		west.keeps("bucket", "k", "good")
		o := v.Object
		w.forged(v, func(m *row.Object) { o.Version = row.VersionID(m.Version) })
		if has, dropped, err := west.any().objects.Knows(t.Context(), o); has || dropped || err != nil {
			t.Errorf("the newer version could not return in a merge: %t, %t, %v", has, dropped, err)
		}
	})
	withProtectedObject(t, "a version lies between", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		w.must(west.receive(w.forged(v, func(m *row.Object) {
			lowID(m)
			m.Version[0], m.NullVersion, m.EtagMd5 = 1, false, make([]byte, 16)
		}), "junk"))
		w.must(west.receive(w.forged(v, lowID), "good"))
		west.keeps("bucket", "k", "good", "good", "junk")
	})
}

// A client that encrypts by itself keeps the object's key in its metadata, and an SDK rejects a wrong checksum.
func TestImmutableAttributesAreProtected(t *testing.T) {
	intact := func(s *site) (count int) {
		for _, listed := range s.versions("bucket", "k") {
			o, err := s.any().store.HeadObject(s.w.t.Context(), "bucket", "k", listed.Version)
			s.w.must(err)
			if o.User["wrapped-key"] == "secret" && o.ContentEncoding == "" && o.Checksum == nil && o.Modified.Year() > 1970 {
				count++
			}
		}
		return count
	}
	for name, change := range map[string]func(*row.Object){
		"metadata": func(m *row.Object) { m.Attributes = nil },
		"encoding": func(m *row.Object) { m.Attributes.ContentEncoding = []byte("gzip") },
		"checksum": func(m *row.Object) { m.Checksum = &row.Checksum{Algorithm: "CRC32", Value: make([]byte, 4)} },
		"time":     func(m *row.Object) { m.ModifiedNs = 1 },
		"checksum of a copy": func(m *row.Object) {
			m.Version[0]++
			m.Checksum = &row.Checksum{Algorithm: "CRC32", Value: make([]byte, 4)}
		},
	} {
		withProtectedObject(t, name, func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
			w.must(west.receive(w.forged(v, change), "good"))
			if n := intact(west); n != 1 || len(west.deletions()) != 1 {
				t.Errorf("%d versions are intact, and the standby keeps %v", n, west.deletions())
			}
		})
	}
	withProtectedObject(t, "tags and class change in place", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		w.must(west.receive(w.forged(v, func(m *row.Object) {
			m.Attributes.Tags, m.Attributes.StorageClass = rowconv.RowTags(map[string]string{"a": "b"}), []byte("STANDARD_IA")
		}), "good"))
		if all := west.versions("bucket", "k"); len(all) != 1 || all[0].StorageClass != "STANDARD_IA" {
			t.Errorf("the versions are %+v", all)
		}
	})
	withProtectedObject(t, "a retention without a delay", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		w.must(west.other().any().Add(t.Context(), "west", 0))
		w.sync()
		w.must(west.any().SetDelay(t.Context(), 0))
		v = w.forged(v, func(m *row.Object) {
			m.Lock = rowconv.RowLock(rowconv.Lock{Mode: rowconv.Compliance, Until: time.Now().Add(time.Hour)})
		})
		w.must(west.receive(v, "good"))
		if err := west.receive(w.forged(v, func(m *row.Object) { m.Attributes = nil }), "good"); !errors.Is(err, store.ErrLocked) || intact(west) != 1 {
			t.Errorf("%d versions are intact after %v", intact(west), err)
		}
	})
}

// doom tells a standby in the primary's name that a version was deleted at a time.
func (s *site) doom(v *sitestore.VersionState, at time.Time) error {
	g := s.any()
	st, err := g.current(g.ctx)
	s.w.must(err)
	return g.objects.Doom(g.ctx, st.Step, v.Object, at)
}

func TestStatedTimeOfADeletionShortensNothing(t *testing.T) {
	withProtectedObject(t, "repeated", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		const delay = time.Minute
		w.must(west.other().any().Add(t.Context(), "west", delay))
		w.sync()
		w.must(west.any().SetDelay(t.Context(), delay))
		stated := time.Now()
		w.must(west.doom(v, stated))
		w.must(west.receive(v, "good"))
		time.Sleep(delay - time.Second)
		w.must(west.doom(v, stated))
		if kept := west.deletions(); len(kept) != 1 {
			t.Errorf("the standby lists %v", kept)
		}
		time.Sleep(delay - time.Second)
		west.keeps("bucket", "k", "good")
		time.Sleep(delay / 2)
		west.keeps("bucket", "k")
	})
	withProtectedObject(t, "out of range", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		for _, at := range []time.Time{time.Unix(0, 0), time.Unix(-1, 0), {}, forever.Add(time.Second), forever.Add(1<<63 - 1).Add(2)} {
			wantError(t, west.doom(v, at), "time of a deletion")
		}
	})
	withProtectedObject(t, "stored tasks without a time", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		live, missing := v.Object, v.Object
		w.forged(v, func(m *row.Object) { live.Version = row.VersionID(m.Version) })
		missing.Version[0] = 1
		tasks := []meta.Put{live.Removal(time.Unix(0, 0), time.Now()), missing.Removal(time.Unix(0, 0), time.Now())}
		w.must(west.any().rows.Commit(t.Context(), 0, &meta.Txn{Puts: tasks}))
		west.promote(false)
		west.keeps("bucket", "k", "good")
	})
	for name, shift := range map[string]time.Duration{"backdated": -24 * time.Hour, "postdated": 24 * time.Hour} {
		withProtectedObject(t, name, func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
			east, attack := west.other(), time.Now()
			east.put("bucket", "other", "good")
			w.sync()
			east.remove("bucket", "other", "")
			w.sync()
			w.must(west.doom(v, attack.Add(shift)))
			if n, err := west.any().ApplyDeletions(t.Context(), replication.DeletionFilter{Before: attack}, false); n != 0 || err != nil {
				t.Errorf("%d versions from before the attack were destroyed, %v", n, err)
			}
			only := replication.DeletionFilter{Since: attack, Before: attack.Add(time.Hour)}
			_, err := west.any().RunPromotion(t.Context(), Promotion{Deletions: replication.DeletionsKeep, Only: only})
			w.must(err)
			west.keeps("bucket", "k", "good")
		})
	}
}

// Version 5 stores no time of arrival, and queues a task by the time that the primary states.
func TestDeletionsOfVersion5AreApplied(t *testing.T) {
	withProtectedObject(t, "apply", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		stated, g := time.Now().Add(-time.Second), west.any()
		for _, c := range slices.Clone(west.rows.log) {
			for _, put := range c.txn.Puts {
				if put.Key[0] == row.KindObject {
					m := &row.Object{}
					w.must(row.Decode(put.Key, put.Value, m))
					m.Replication, v.Version = &row.Replication{DoomedNs: stated.UnixNano()}, row.VersionID(m.Version)
					value, err := row.Encode(m)
					w.must(err)
					w.must(g.rows.Commit(g.ctx, c.shard, &meta.Txn{Puts: []meta.Put{{Key: put.Key, Value: value}, v.Task(writegate.SortRemoval, stated)}}))
				}
			}
		}
		west.keeps("bucket", "k", "good")
		west.applyDeletions()
		west.keeps("bucket", "k")
	})
}

func TestComparedContentIsWhatIsStored(t *testing.T) {
	withProtectedObject(t, "staged again", func(t *testing.T, w *world, west *site, v *sitestore.VersionState) {
		ctx, first, second := t.Context(), (*west.gateways.Load())[0], (*west.gateways.Load())[1]
		v = w.forged(v, func(m *row.Object) { m.Version[0]++ })
		staged, err := v.Excerpt(0)
		w.must(err)
		upload := v.Object
		upload.Version = *staged.Upload
		w.must(second.objects.Stage(ctx, v, 0, strings.NewReader("good")))
		var reads atomic.Int64
		west.rows.unreadable.Store(new(func(call string, _ ashlar.ShardID, key []byte) bool {
			if call == "Get" && key[0] == row.KindUpload && reads.Add(1) == 2 { // after the comparison
				w.must(second.objects.Unstage(ctx, upload))
				w.must(second.objects.Stage(ctx, v, 0, strings.NewReader("junk")))
			}
			return false
		}))
		st, err := first.current(ctx)
		w.must(err)
		_, err = first.receiver(st, st.Step).Put(ctx, st.Step, v, nil)
		w.must(err)
		west.keeps("bucket", "k", "good", "junk")
	})
}
