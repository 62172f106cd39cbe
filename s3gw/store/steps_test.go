package store

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// The steps of a scene. Unless they name a key they act on "k". They name a version by its content.

func then(steps ...step) step {
	return func(s *scene) error {
		for _, step := range steps {
			if err := step(s); err != nil {
				return err
			}
		}
		return nil
	}
}

// elsewhere leaves the caches of the scene's gateway outdated.
func elsewhere(steps ...step) step {
	return func(s *scene) error { return then(steps...)(s.other()) }
}

func putWith(req PutRequest, content string) step {
	return func(s *scene) error {
		req := req
		req.Bucket, req.Key = "b", cmp.Or(req.Key, "k")
		o, err := s.PutObject(s.ctx, &req, body([]byte(content)))
		s.versionOf[content] = cmp.Or(o.Version, NullVersion)
		return err
	}
}

func putObject(content string) step { return putWith(PutRequest{}, content) }

func putKey(key string) step { return putWith(PutRequest{Key: key}, key) }

// putBeside writes to another partition than that of "k".
func putBeside(s *scene) error {
	for n, b := 0, s.bucket(); ; n++ {
		if b.PartitionOf(numbered(n)) != b.PartitionOf("k") {
			return putKey(numbered(n))(s)
		}
	}
}

// putManifest stores an object of so many parts that it needs a manifest. Only the first has bytes.
func putManifest(text string) step {
	return func(s *scene) error {
		b, extents, sum := s.bucket(), make([]ashlar.Extent, row.InlineExtentsMax+1), md5.Sum([]byte(text))
		first, err := s.WriteStripes(s.ctx, wire.WriteRequest{Bucket: b.ID, Key: "k", Part: 1, Bytes: -1}, strings.NewReader(text))
		want(s.t, err, nil)
		extents[0] = first
		m := &row.Object{Bytes: first.Bytes, EtagMd5: sum[:], EtagParts: uint32(len(extents))}
		err = s.txns.Mutate(s.ctx, b, "k", func(ch *keytxn.Change) error { return ch.Put(s.ctx, m, content.Content{Extents: extents}) })
		s.versionOf[text] = row.VersionID(m.Version).String()
		return err
	}
}

// version returns the id that a content has, the current version for "", and otherwise an unknown id.
func (s *scene) version(content string) string {
	if content == "" {
		return ""
	}
	return cmp.Or(s.versionOf[content], row.VersionID{1}.String())
}

func headVersion(content string) step {
	return func(s *scene) error {
		o, err := s.HeadObject(s.ctx, "b", "k", s.version(content))
		s.response = fmt.Sprint(o.ETag, len(o.Extents))
		return err
	}
}

func deleteVersion(content string) step {
	return func(s *scene) error {
		_, err := s.DeleteObject(s.ctx, "b", "k", s.version(content), "me", Conditions{})
		return err
	}
}

func tagVersion(content string) step {
	return func(s *scene) error {
		_, err := s.SetTags(s.ctx, "b", "k", s.version(content), map[string]string{"a": "b"})
		return err
	}
}

func holdVersion(content string) step {
	return func(s *scene) error { return s.SetLegalHold(s.ctx, "b", "k", s.version(content), true) }
}

func beginUpload(s *scene) error {
	id, err := s.CreateUpload(s.ctx, &Upload{Bucket: "b", Key: "k"})
	s.uploadID = cmp.Or(id, s.uploadID)
	return err
}

func uploadPart(number int, content string) step {
	return func(s *scene) error {
		_, err := s.PutPart(s.ctx, "b", "k", s.uploadID, number, body([]byte(content)))
		return err
	}
}

// uploadParts leaves an upload whose completion drops its second part.
var uploadParts = then(beginUpload, uploadPart(1, "part"), uploadPart(2, "unlisted"))

func completeWith(cond Conditions) step {
	return func(s *scene) error {
		_, err := s.CompleteUpload(s.ctx, "b", "k", s.uploadID, []CompletePart{{Number: 1, ETag: md5hex("part")}}, nil, cond)
		return err
	}
}

var completeUpload = completeWith(Conditions{})

func abortUpload(s *scene) error { return s.AbortUpload(s.ctx, "b", "k", s.uploadID) }

// abortWithoutSweep leaves the parts, as a crash does.
func abortWithoutSweep(s *scene) error {
	s = s.other()
	s.calls.before = func(c call) error {
		if c.verb == "scan" {
			return errInjected
		}
		return nil
	}
	return abortUpload(s)
}

func enableVersions(s *scene) error  { return s.SetVersioning(s.ctx, "b", VersioningEnabled) }
func suspendVersions(s *scene) error { return s.SetVersioning(s.ctx, "b", VersioningSuspended) }
func deleteBucket(s *scene) error    { return s.DeleteBucket(s.ctx, "b") }
func setTagging(s *scene) error      { return s.PutSetting(s.ctx, "b", "tagging", []byte("tags")) }

func lockBucket(s *scene) error {
	return s.SetObjectLock(s.ctx, "b", &DefaultLock{Mode: Governance, Days: 1})
}

func setQuota(q Quota) step { return func(s *scene) error { return s.SetQuota(s.ctx, "b", q) } }

func setRule(r lifecycle.Rule) step {
	r.Enabled = true
	return func(s *scene) error {
		return s.SetLifecycle(s.ctx, "b", &lifecycle.Config{Rules: []lifecycle.Rule{r}})
	}
}

// observe makes each write queue an event, and append to the feed.
func observe(s *scene) error {
	s.tells(s.t, "b")
	s.feed(s.t, "b", testReader)
	return nil
}

// stallDeletion begins to delete the bucket, and stops when it has closed the partition of "k".
func stallDeletion(s *scene) error {
	b := s.bucket()
	want(s.t, s.catalog.BeginDeletion(s.ctx, writegate.Pass{}, b, false), nil)
	_, err := s.catalog.ClosePartition(s.ctx, b.PartitionOf("k"), b.Row.Generation, false)
	return err
}

func enterState(state row.Bucket_State) step {
	return func(s *scene) error { return s.catalog.SetState(s.ctx, s.bucket(), state, s.bucket().Row.Generation) }
}

func waitDays(days int) step {
	return func(s *scene) error {
		s.clock.advance(time.Duration(days) * testDay)
		return nil
	}
}

// expireDue takes leases that are too short to keep another gateway out.
func expireDue(s *scene) error { return s.Expire(s.ctx, time.Nanosecond) }

func runTasks(transitions bool) step {
	return func(s *scene) error {
		scan := s.Rewriter().Outdated
		if transitions {
			scan = s.Rewriter().Transitions
		}
		page, err := scan(s.ctx, 0, nil, 0)
		for _, task := range page.List {
			_, failure := task.Run(s.ctx, admitAll)
			err = errors.Join(err, failure)
		}
		return err
	}
}

func widenCode(s *scene) error {
	s.m.Settings.Large = wideCode
	return nil
}

func moveTo(shard ashlar.ShardID) step {
	return func(s *scene) error {
		b, err := s.catalog.Lookup(s.ctx, "b")
		if err != nil {
			return fail("look up", "b", err)
		}
		return s.MovePartition(s.ctx, "b", b.PartitionOf("k").Number, shard)
	}
}

func splitRange(s *scene) error { return s.SplitPartitionByRange(s.ctx, "b", 0) }
func cancelMove(s *scene) error { return s.CancelRelocation(s.ctx, "b") }

// finishMove also ends the move of a bucket that was deleted.
func finishMove(s *scene) error {
	page, err := s.meta.Scan(s.ctx, 0, metadb.Under([]byte{row.KindRelocation}, 1))
	if len(page.Rows) == 0 {
		return err
	}
	return s.Relocate(s.ctx, ashlar.BucketID(page.Rows[0].Key[1:]))
}

var moveAway = then(moveTo(1), finishMove)

// reachPhase advances a move that has begun.
func reachPhase(phase row.Relocation_Phase) step {
	return func(s *scene) error {
		for key := row.RelocationKey(s.bucket().ID); ; {
			op, err := s.splits.OperationAt(s.ctx, key)
			if err != nil || op == nil || op.Phase >= phase {
				return err
			}
			if _, err := s.splits.Advance(s.ctx, key, false); err != nil {
				return err
			}
		}
	}
}

func isCopyRow(key []byte) bool {
	at, _, ok := row.CutHeader(key)
	return ok && bytes.HasPrefix(key, at.Copies())
}

// reachStage advances a move until its target has stored that stage of the copy.
func reachStage(stage row.Copy_Stage) step {
	return func(s *scene) error {
		mover, reached := s.other(), false
		mover.calls.before = func(c call) error {
			var p row.Copy
			if c.txn == nil || !isCopyRow(c.key) {
				return nil
			} else if reached {
				return errInjected
			}
			err := row.Decode(c.key, c.txn.Puts[0].Value, &p)
			reached = p.Stage == stage
			return err
		}
		want(s.t, finishMove(mover), errInjected)
		return nil
	}
}

// saveDerived gives the feed's reader a row of its own.
func saveDerived(s *scene) error {
	f, err := s.OpenFeed(s.ctx, "b")
	want(s.t, err, nil)
	sub, err := f.Subscription(s.ctx, testReader.Name, 0)
	want(s.t, err, nil)
	return sub.Save(s.ctx, Cursor{}, []byte("state"), []meta.Put{{Key: []byte("k")}}, nil)
}

// loseRows deletes rows of the partition of "k", as the recovery of its shard can.
func loseRows(kinds ...byte) step {
	return func(s *scene) error {
		pt := s.bucket().PartitionOf("k")
		for _, kind := range kinds {
			want(s.t, s.db.DeleteRange(s.ctx, pt.Shard, pt.Header(kind), row.Successor(pt.Header(kind))), nil)
		}
		return nil
	}
}

// withdrawRules changes the record alone, so the partitions are older than it.
func withdrawRules(s *scene) error {
	return s.catalog.Change(s.ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
		rec.Lifecycle = nil
		return nil
	})
}

func repairBuckets(s *scene) error {
	names, err := MendBuckets(s.ctx, s.calls)
	s.response = fmt.Sprint(names)
	return err
}

// diverge takes steps in another history of the metadata, whose stripes are on the same disks.
func diverge(steps ...step) step {
	return func(s *scene) error {
		f := s.fork()
		f.do(steps...)
		s.foreign = f.rows(s.t, 0)
		maps.Copy(s.stripes.live, f.stripes.live)
		s.clock.set(f.clock.Now())
		return nil
	}
}

func adoptForeign(s *scene) error {
	a := NewAdopter(s.calls)
	for _, r := range s.foreign {
		if err := a.Add(s.ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// askRefers asks about the stripes of a content, as the search for orphans does.
func askRefers(content string) step {
	return func(s *scene) error {
		for x := range maps.Values(s.stripes.live) {
			if string(x.data) == content {
				says, err := s.refs.Refers(s.ctx, x.bucket, x.key, []ashlar.Extent{x.extent})
				s.response = fmt.Sprint(says)
				return err
			}
		}
		return fmt.Errorf("%q is not stored", content)
	}
}

// contentsOf returns the contents of the extents that have bytes, sorted and each once.
func (s *scene) contentsOf(extents []ashlar.Extent) string {
	var all []string
	for _, x := range extents {
		if x.Bytes > 0 {
			all = append(all, string(s.stripes.live[x.Write].data))
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func walkExtents(s *scene) error {
	var seen []ashlar.Extent
	err := s.refs.Extents(s.ctx, []ashlar.ShardID{0, 1, 2}, func(_ ashlar.BucketID, _ string, extents []ashlar.Extent) error {
		seen = append(seen, extents...)
		return nil
	})
	s.response = s.contentsOf(seen)
	return err
}
