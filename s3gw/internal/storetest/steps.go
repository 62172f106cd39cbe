package storetest

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/json"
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
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The steps of a scene. Unless they name a key they act on "k". They name a version by its content.

// Then joins steps into one.
func Then(steps ...Step) Step {
	return func(s *Scene) error {
		for _, step := range steps {
			if err := step(s); err != nil {
				return err
			}
		}
		return nil
	}
}

// Elsewhere leaves the caches of the scene's gateway outdated.
func Elsewhere(steps ...Step) Step {
	return func(s *Scene) error { return Then(steps...)(s.Other()) }
}

func PutWith(req store.PutRequest, content string) Step {
	return func(s *Scene) error {
		req := req
		req.Bucket, req.Key = "b", cmp.Or(req.Key, "k")
		o, err := s.PutObject(s.Ctx, &req, Body([]byte(content)))
		s.VersionOf[content] = cmp.Or(o.Version, store.NullVersion)
		return err
	}
}

func PutObject(content string) Step { return PutWith(store.PutRequest{}, content) }

func PutKey(key string) Step { return PutWith(store.PutRequest{Key: key}, key) }

// PutBeside writes to another partition than that of "k".
func PutBeside(s *Scene) error {
	for n, b := 0, s.Bucket(); ; n++ {
		if b.PartitionOf(Numbered(n)) != b.PartitionOf("k") {
			return PutKey(Numbered(n))(s)
		}
	}
}

// PutManifest stores an object of so many parts that it needs a manifest. Only the first has bytes.
func PutManifest(text string) Step {
	return func(s *Scene) error {
		b, extents, sum := s.Bucket(), make([]ashlar.Extent, row.InlineExtentsMax+1), md5.Sum([]byte(text))
		first, err := s.WriteStripes(s.Ctx, wire.WriteRequest{Bucket: b.ID, Key: "k", Part: 1, Bytes: -1}, strings.NewReader(text))
		Want(s.T, err, nil)
		extents[0] = first
		m := &row.Object{Bytes: first.Bytes, EtagMd5: sum[:], EtagParts: uint32(len(extents))}
		err = s.Internals().Txns.Mutate(s.Ctx, b, "k", func(ch *keytxn.Change) error { return ch.Put(s.Ctx, m, content.Content{Extents: extents}) })
		s.VersionOf[text] = row.VersionID(m.Version).String()
		return err
	}
}

// Version returns the id that a content has, the current version for "", and otherwise an unknown id.
func (s *Scene) Version(content string) string {
	if content == "" {
		return ""
	}
	return cmp.Or(s.VersionOf[content], row.VersionID{1}.String())
}

func HeadVersion(content string) Step {
	return func(s *Scene) error {
		o, err := s.HeadObject(s.Ctx, "b", "k", s.Version(content))
		s.Response = fmt.Sprint(o.ETag, len(o.Extents))
		return err
	}
}

func DeleteVersion(content string) Step {
	return func(s *Scene) error {
		_, err := s.DeleteObject(s.Ctx, "b", "k", s.Version(content), "me", store.Conditions{})
		return err
	}
}

func TagVersion(content string) Step {
	return func(s *Scene) error {
		_, err := s.SetTags(s.Ctx, "b", "k", s.Version(content), map[string]string{"a": "b"})
		return err
	}
}

func HoldVersion(content string) Step {
	return func(s *Scene) error { return s.SetLegalHold(s.Ctx, "b", "k", s.Version(content), true) }
}

func BeginUpload(s *Scene) error {
	id, err := s.CreateUpload(s.Ctx, &store.Upload{Bucket: "b", Key: "k"})
	s.UploadID = cmp.Or(id, s.UploadID)
	return err
}

func UploadPart(number int, content string) Step {
	return func(s *Scene) error {
		_, err := s.PutPart(s.Ctx, "b", "k", s.UploadID, number, Body([]byte(content)))
		return err
	}
}

// UploadParts leaves an upload whose completion drops its second part.
var UploadParts = Then(BeginUpload, UploadPart(1, "part"), UploadPart(2, "unlisted"))

func CompleteWith(cond store.Conditions) Step {
	return func(s *Scene) error {
		_, err := s.CompleteUpload(s.Ctx, "b", "k", s.UploadID, []store.CompletePart{{Number: 1, ETag: MD5Hex("part")}}, nil, cond)
		return err
	}
}

var CompleteUpload = CompleteWith(store.Conditions{})

func AbortUpload(s *Scene) error { return s.AbortUpload(s.Ctx, "b", "k", s.UploadID) }

// AbortWithoutSweep leaves the parts, as a crash does.
func AbortWithoutSweep(s *Scene) error {
	s = s.Other()
	s.Calls.Before = func(c Call) error {
		if c.Verb == "scan" {
			return ErrInjected
		}
		return nil
	}
	return AbortUpload(s)
}

func EnableVersions(s *Scene) error  { return s.SetVersioning(s.Ctx, "b", store.VersioningEnabled) }
func SuspendVersions(s *Scene) error { return s.SetVersioning(s.Ctx, "b", store.VersioningSuspended) }
func DeleteBucket(s *Scene) error    { return s.DeleteBucket(s.Ctx, "b") }
func SetTagging(s *Scene) error      { return s.PutSetting(s.Ctx, "b", "tagging", []byte("tags")) }

func LockBucket(s *Scene) error {
	return s.SetObjectLock(s.Ctx, "b", &store.DefaultLock{Mode: store.Governance, Days: 1})
}

func SetQuota(q store.Quota) Step { return func(s *Scene) error { return s.SetQuota(s.Ctx, "b", q) } }

func SetRule(r lifecycle.Rule) Step {
	r.Enabled = true
	return func(s *Scene) error {
		return s.SetLifecycle(s.Ctx, "b", &lifecycle.Config{Rules: []lifecycle.Rule{r}})
	}
}

// Observe makes each write queue an event, and append to the feed.
func Observe(s *Scene) error {
	s.Tells(s.T, "b")
	s.Feed(s.T, "b", FeedReader)
	return nil
}

// StallDeletion begins to delete the bucket, and stops when it has closed the partition of "k".
func StallDeletion(s *Scene) error {
	b := s.Bucket()
	Want(s.T, s.Internals().Catalog.BeginDeletion(s.Ctx, writegate.Pass{}, b, false), nil)
	_, err := s.Internals().Catalog.ClosePartition(s.Ctx, b.PartitionOf("k"), b.Row.Generation, false)
	return err
}

func EnterState(state row.Bucket_State) Step {
	return func(s *Scene) error {
		return s.Internals().Catalog.SetState(s.Ctx, s.Bucket(), state, s.Bucket().Row.Generation)
	}
}

func WaitDays(days int) Step {
	return func(s *Scene) error {
		s.Clock.Advance(time.Duration(days) * Day)
		return nil
	}
}

// ExpireDue takes leases that are too short to keep another gateway out.
func ExpireDue(s *Scene) error { return s.Expire(s.Ctx, time.Nanosecond) }

func RunTasks(transitions bool) Step {
	return func(s *Scene) error {
		scan := s.Rewriter().Outdated
		if transitions {
			scan = s.Rewriter().Transitions
		}
		page, err := scan(s.Ctx, 0, nil, 0)
		for _, task := range page.List {
			_, failure := task.Run(s.Ctx, AdmitAll)
			err = errors.Join(err, failure)
		}
		return err
	}
}

func WidenCode(s *Scene) error {
	s.Map.Settings.Large = WideCode
	return nil
}

func MoveTo(shard ashlar.ShardID) Step {
	return func(s *Scene) error {
		b, err := s.Internals().Catalog.Lookup(s.Ctx, "b")
		if err != nil {
			return storeerr.Wrap("look up", "b", err)
		}
		return s.MovePartition(s.Ctx, "b", b.PartitionOf("k").Number, shard)
	}
}

func SplitRange(s *Scene) error { return s.SplitPartitionByRange(s.Ctx, "b", 0) }
func CancelMove(s *Scene) error { return s.CancelRelocation(s.Ctx, "b") }

// FinishMove also ends the move of a bucket that was deleted.
func FinishMove(s *Scene) error {
	page, err := s.Meta.Scan(s.Ctx, 0, metadb.Under([]byte{row.KindRelocation}, 1))
	if len(page.Rows) == 0 {
		return err
	}
	return s.Relocate(s.Ctx, ashlar.BucketID(page.Rows[0].Key[1:]))
}

var MoveAway = Then(MoveTo(1), FinishMove)

// ReachPhase advances a move that has begun.
func ReachPhase(phase row.Relocation_Phase) Step {
	return func(s *Scene) error {
		for key := row.RelocationKey(s.Bucket().ID); ; {
			op, err := s.Internals().Splits.OperationAt(s.Ctx, key)
			if err != nil || op == nil || op.Phase >= phase {
				return err
			}
			if _, err := s.Internals().Splits.Advance(s.Ctx, key, false); err != nil {
				return err
			}
		}
	}
}

func IsCopyRow(key []byte) bool {
	at, _, ok := row.CutHeader(key)
	return ok && bytes.HasPrefix(key, at.Copies())
}

// ReachStage advances a move until its target has stored that stage of the copy.
func ReachStage(stage row.Copy_Stage) Step {
	return func(s *Scene) error {
		mover, reached := s.Other(), false
		mover.Calls.Before = func(c Call) error {
			var p row.Copy
			if c.Txn == nil || !IsCopyRow(c.Key) {
				return nil
			} else if reached {
				return ErrInjected
			}
			err := row.Decode(c.Key, c.Txn.Puts[0].Value, &p)
			reached = p.Stage == stage
			return err
		}
		Want(s.T, FinishMove(mover), ErrInjected)
		return nil
	}
}

// SaveDerived gives the feed's reader a row of its own.
func SaveDerived(s *Scene) error {
	f, err := s.OpenFeed(s.Ctx, "b")
	Want(s.T, err, nil)
	sub, err := f.Subscription(s.Ctx, FeedReader.Name, 0)
	Want(s.T, err, nil)
	return sub.Save(s.Ctx, store.Cursor{}, []byte("state"), []meta.Put{{Key: []byte("k")}}, nil)
}

// LoseRows deletes rows of the partition of "k", as the recovery of its shard can.
func LoseRows(kinds ...byte) Step {
	return func(s *Scene) error {
		pt := s.Bucket().PartitionOf("k")
		for _, kind := range kinds {
			Want(s.T, s.Internals().DB.DeleteRange(s.Ctx, pt.Shard, pt.Header(kind), row.Successor(pt.Header(kind))), nil)
		}
		return nil
	}
}

// WithdrawRules changes the record alone, so the partitions are older than it.
func WithdrawRules(s *Scene) error {
	return s.Internals().Catalog.Change(s.Ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
		rec.Lifecycle = nil
		return nil
	})
}

func RepairBuckets(s *Scene) error {
	names, err := store.MendBuckets(s.Ctx, s.Calls)
	s.Response = fmt.Sprint(names)
	return err
}

// Diverge takes steps in another history of the metadata, whose stripes are on the same disks.
func Diverge(steps ...Step) Step {
	return func(s *Scene) error {
		f := s.Fork()
		f.Do(steps...)
		s.Foreign = f.Rows(s.T, 0)
		maps.Copy(s.Stripes.Live, f.Stripes.Live)
		s.Clock.Set(f.Clock.Now())
		return nil
	}
}

func AdoptForeign(s *Scene) error {
	a := store.NewAdopter(s.Calls)
	for _, r := range s.Foreign {
		if err := a.Add(s.Ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// AskRefers asks about the stripes of a content, as the search for orphans does.
func AskRefers(content string) Step {
	return func(s *Scene) error {
		for x := range maps.Values(s.Stripes.Live) {
			if string(x.Data) == content {
				says, err := s.Refs.Refers(s.Ctx, x.Bucket, x.Key, []ashlar.Extent{x.Extent})
				s.Response = fmt.Sprint(says)
				return err
			}
		}
		return fmt.Errorf("%q is not stored", content)
	}
}

// ContentsOf returns the contents of the extents that have bytes, sorted and each once.
func (s *Scene) ContentsOf(extents []ashlar.Extent) string {
	var all []string
	for _, x := range extents {
		if x.Bytes > 0 {
			all = append(all, string(s.Stripes.Live[x.Write].Data))
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func WalkExtents(s *Scene) error {
	var seen []ashlar.Extent
	err := s.Refs.Extents(s.Ctx, []ashlar.ShardID{0, 1, 2}, func(_ ashlar.BucketID, _ string, extents []ashlar.Extent) error {
		seen = append(seen, extents...)
		return nil
	})
	s.Response = s.ContentsOf(seen)
	return err
}

// Rejects requires that a step fails as expected, and leaves the rows and the stripes as they were.
func (s *Scene) Rejects(name string, run Step, expected func(error) bool) {
	s.T.Helper()
	before := s.Fork().Settled()
	if err := run(s); !expected(err) {
		s.T.Errorf("%s: %v", name, err)
	}
	if after := s.Fork().Settled(); after != before {
		s.T.Errorf("%s leaves:\n%s\nwant:\n%s", name, after, before)
	}
}

func SetGate(mode writegate.Mode) Step {
	return func(s *Scene) error {
		g, err := s.Internals().Catalog.Gates.Read(s.Ctx, 0)
		Want(s.T, err, nil)
		return s.Internals().DB.Commit(s.Ctx, 0, g.Replace(mode, g.Step+1))
	}
}

// RenameBucket moves the record as a standby site does.
func RenameBucket(s *Scene) error {
	r, err := s.Meta.Get(s.Ctx, 0, row.BucketKey("b"))
	Want(s.T, err, nil)
	return s.Internals().DB.Commit(s.Ctx, 0, &meta.Txn{Deletes: [][]byte{r.Key}, Puts: []meta.Put{
		{Key: row.BucketKey("renamed"), Value: r.Value}, {Key: catalog.RenamedKey(s.Bucket().ID), Value: []byte("renamed")},
	}})
}

func Replicate(s *Scene) error {
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	return s.Subscribe(s.Ctx, "b", store.Reader{Name: replication.Setting}, func(store.Access) ([]byte, error) { return json.Marshal(c) })
}
