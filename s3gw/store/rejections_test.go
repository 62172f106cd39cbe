package store_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A row that was stored without its content would make its key, upload or bucket unreadable.
func TestARowThatCannotBeEncodedIsNotStored(t *testing.T) {
	const notUTF8 = "\xff"
	unknownFormat := func(s *Scene) *catalog.Bucket {
		b := s.Bucket()
		b.Row.Format = 99
		return b
	}
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, PutObject("old"), UploadParts)
		for name, run := range map[string]Step{
			"an object": PutWith(store.PutRequest{Owner: notUTF8}, "new"),
			"an upload": createUploadWith(store.Upload{Key: "k", Owner: notUTF8}),
			"a delete marker": func(s *Scene) error {
				_, err := s.DeleteObject(s.Ctx, "b", "k", "", notUTF8, store.Conditions{})
				return err
			},
			"a part": func(s *Scene) error {
				content := Body([]byte("new"))
				content.Check = &store.Checksum{Algorithm: notUTF8}
				_, err := s.PutPart(s.Ctx, "b", "k", s.UploadID, 1, content)
				return err
			},
			"a record": func(s *Scene) error {
				return s.Internals().Catalog.Change(s.Ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
					rec.Owner = notUTF8
					return nil
				})
			},
			"a deletion": func(s *Scene) error {
				return s.Internals().Catalog.BeginDeletion(s.Ctx, writegate.Pass{}, unknownFormat(s), false)
			},
			"a state": func(s *Scene) error {
				return s.Internals().Catalog.SetState(s.Ctx, unknownFormat(s), row.Bucket_DELETING, 1)
			},
		} {
			s.Fork().Rejects(name, run, hasKind(ashlar.Internal))
		}
	})
}

func TestAVersionThatItsExtentsDoNotFillIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		NewScene(t, 1, PutObject("old")).Rejects("a byte without an extent", func(s *Scene) error {
			return s.Internals().Txns.Mutate(s.Ctx, s.Bucket(), "k", func(ch *keytxn.Change) error { return ch.Put(s.Ctx, &row.Object{Bytes: 1}, content.Content{}) })
		}, hasKind(ashlar.Corrupt))
	})
}

// A recovery can bring back the record and the marks from before versioning.
func TestALockHoldsInABucketThatKnowsOfNoVersions(t *testing.T) {
	forgetVersioning := func(s *Scene) error {
		return s.Internals().Catalog.Change(s.Ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
			rec.Versioning, rec.DefaultLock = row.Bucket_NEVER, nil
			return nil
		})
	}
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("null"), EnableVersions, LockBucket, HoldVersion("null"), forgetVersioning, LoseRows(row.KindMark))
		s.Rejects("delete", DeleteVersion(""), isError(store.ErrLocked))
		s.Rejects("put", PutObject("new"), isError(store.ErrLocked))
	})
}

func TestAHopelessPutWritesNoStripes(t *testing.T) {
	for name, c := range map[string]struct {
		req  store.PutRequest
		want error
	}{
		"a hold without object lock": {store.PutRequest{Lock: store.Lock{Hold: store.HoldOn}}, store.ErrNoObjectLock},
		"another ETag":               {store.PutRequest{Conditions: store.Conditions{IfMatch: []string{"other"}}}, store.ErrPreconditionFailed},
		"an object that exists":      {store.PutRequest{Conditions: store.Conditions{IfNoneMatch: []string{"*"}}}, store.ErrPreconditionFailed},
		"an object that does not":    {store.PutRequest{Key: "absent", Conditions: store.Conditions{IfMatch: []string{"*"}}}, store.ErrNoSuchKey},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutObject("old"))
			s.Calls.Before = func(at Call) error {
				if at.Key == nil {
					t.Errorf("%s: %v", name, at)
				}
				return nil
			}
			Want(t, PutWith(c.req, "new")(s), c.want)
		})
	}
}

func TestALockIsAcceptedAsSoonAsTheBucketHasObjectLock(t *testing.T) {
	hold := store.Lock{Hold: store.HoldOn}
	for _, write := range []Step{PutWith(store.PutRequest{Lock: hold}, "new"), Then(createUploadWith(store.Upload{Key: "k", Lock: hold}), UploadPart(1, "part"), CompleteUpload)} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutObject("old"), Elsewhere(EnableVersions, LockBucket), write)
			if got := s.Head(t, "k", "").Lock; got.Hold != store.HoldOn {
				t.Errorf("the lock is %+v", got)
			}
		})
	}
}

func TestAnUploadOutlivesAFailedAttemptToEndIt(t *testing.T) {
	for _, end := range []Step{AbortUpload, CompleteUpload} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, UploadParts)
			s.Rejects("a commit that fails", func(s *Scene) error {
				s.Calls.Before = func(c Call) error {
					if c.Txn == nil {
						return nil
					}
					s.Calls.Before = nil
					return ErrInjected
				}
				return end(s)
			}, isError(ErrInjected))
		})
	}
}

func TestRangesAtTheEndOfAnObject(t *testing.T) {
	r := NewRig(t)
	o := r.Put(t, "b", "k", "four")
	for off := range uint64(6) {
		for length := range uint64(6) {
			if off+length <= o.Bytes {
				if got := r.Content(t, &o, off, length); got != "four"[off:off+length] {
					t.Errorf("%d+%d: %q", off, length, got)
				}
			} else if _, err := r.OpenObject(r.Ctx, &o, off, length); !ashlar.Is(err, ashlar.Invalid) {
				t.Errorf("%d+%d: %v", off, length, err)
			}
		}
	}
	o.Bytes = 9 // more than its extents have
	for _, off := range []uint64{3, 4} {
		if _, err := r.OpenObject(r.Ctx, &o, off, 2); err == nil {
			t.Errorf("bytes %d+2 of four are read", off)
		}
	}
}

// A move leaves a request with an old layout. It must read the record, and report if it cannot.
func TestFaultsAfterAMoveAreReported(t *testing.T) {
	owners := func(s *Scene) error {
		_, err := s.Refs.Owners(s.Ctx, nil)
		return err
	}
	for name, run := range map[string]Step{"a change of the bucket": EnableVersions, "a walk": owners} {
		synctest.Test(t, func(t *testing.T) {
			given := NewScene(t, 1, PutObject("x"))
			for n := 3; ; n++ {
				s, calls := given.Fork(), 0
				s.Calls.Before = func(c Call) error {
					if calls == 0 && bytes.Equal(c.Key, writegate.Key(writegate.SortRenamed)) { // a walk reads these before the record
						return nil
					}
					calls++
					switch calls {
					case 2: // it has read the record
						return Elsewhere(MoveAway)(s)
					case n:
						return ErrInjected
					}
					return nil
				}
				err := run(s)
				if calls < n {
					Want(t, err, nil)
					return
				}
				if !errors.Is(err, ErrInjected) {
					t.Errorf("%s, call %d fails: %v", name, n, err)
				}
			}
		})
	}
}
