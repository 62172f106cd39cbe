package store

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
	"ashlar/s3gw/store/row"
)

// A row that was stored without its content would make its key, upload or bucket unreadable.
func TestARowThatCannotBeEncodedIsNotStored(t *testing.T) {
	const notUTF8 = "\xff"
	unknownFormat := func(s *scene) *catalog.Bucket {
		b := s.bucket()
		b.Row.Format = 99
		return b
	}
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, putObject("old"), uploadParts)
		for name, run := range map[string]step{
			"an object": putWith(PutRequest{Owner: notUTF8}, "new"),
			"an upload": createUploadWith(Upload{Key: "k", Owner: notUTF8}),
			"a delete marker": func(s *scene) error {
				_, err := s.DeleteObject(s.ctx, "b", "k", "", notUTF8, Conditions{})
				return err
			},
			"a part": func(s *scene) error {
				content := body([]byte("new"))
				content.check = &Checksum{Algorithm: notUTF8}
				_, err := s.PutPart(s.ctx, "b", "k", s.uploadID, 1, content)
				return err
			},
			"a record": func(s *scene) error {
				return s.catalog.Change(s.ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
					rec.Owner = notUTF8
					return nil
				})
			},
			"a deletion": func(s *scene) error { return s.catalog.BeginDeletion(s.ctx, writegate.Pass{}, unknownFormat(s), false) },
			"a state":    func(s *scene) error { return s.catalog.SetState(s.ctx, unknownFormat(s), row.Bucket_DELETING, 1) },
		} {
			s.fork().rejects(name, run, hasKind(ashlar.Internal))
		}
	})
}

func TestAVersionThatItsExtentsDoNotFillIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newScene(t, 1, putObject("old")).rejects("a byte without an extent", func(s *scene) error {
			return s.txns.Mutate(s.ctx, s.bucket(), "k", func(ch *keytxn.Change) error { return ch.Put(s.ctx, &row.Object{Bytes: 1}, content.Content{}) })
		}, hasKind(ashlar.Corrupt))
	})
}

// A recovery can bring back the record and the marks from before versioning.
func TestALockHoldsInABucketThatKnowsOfNoVersions(t *testing.T) {
	forgetVersioning := func(s *scene) error {
		return s.catalog.Change(s.ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
			rec.Versioning, rec.DefaultLock = row.Bucket_NEVER, nil
			return nil
		})
	}
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("null"), enableVersions, lockBucket, holdVersion("null"), forgetVersioning, loseRows(row.KindMark))
		s.rejects("delete", deleteVersion(""), isError(ErrLocked))
		s.rejects("put", putObject("new"), isError(ErrLocked))
	})
}

func TestAHopelessPutWritesNoStripes(t *testing.T) {
	for name, c := range map[string]struct {
		req  PutRequest
		want error
	}{
		"a hold without object lock": {PutRequest{Lock: Lock{Hold: HoldOn}}, ErrNoObjectLock},
		"another ETag":               {PutRequest{Conditions: Conditions{IfMatch: []string{"other"}}}, ErrPreconditionFailed},
		"an object that exists":      {PutRequest{Conditions: Conditions{IfNoneMatch: []string{"*"}}}, ErrPreconditionFailed},
		"an object that does not":    {PutRequest{Key: "absent", Conditions: Conditions{IfMatch: []string{"*"}}}, ErrNoSuchKey},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putObject("old"))
			s.calls.before = func(at call) error {
				if at.key == nil {
					t.Errorf("%s: %v", name, at)
				}
				return nil
			}
			want(t, putWith(c.req, "new")(s), c.want)
		})
	}
}

func TestALockIsAcceptedAsSoonAsTheBucketHasObjectLock(t *testing.T) {
	hold := Lock{Hold: HoldOn}
	for _, write := range []step{putWith(PutRequest{Lock: hold}, "new"), then(createUploadWith(Upload{Key: "k", Lock: hold}), uploadPart(1, "part"), completeUpload)} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putObject("old"), elsewhere(enableVersions, lockBucket), write)
			if got := s.head(t, "k", "").Lock; got.Hold != HoldOn {
				t.Errorf("the lock is %+v", got)
			}
		})
	}
}

func TestAnUploadOutlivesAFailedAttemptToEndIt(t *testing.T) {
	for _, end := range []step{abortUpload, completeUpload} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, uploadParts)
			s.rejects("a commit that fails", func(s *scene) error {
				s.calls.before = func(c call) error {
					if c.txn == nil {
						return nil
					}
					s.calls.before = nil
					return errInjected
				}
				return end(s)
			}, isError(errInjected))
		})
	}
}

func TestRangesAtTheEndOfAnObject(t *testing.T) {
	r := newRig(t)
	o := r.put(t, "b", "k", "four")
	for off := range uint64(6) {
		for length := range uint64(6) {
			if off+length <= o.Bytes {
				if got := r.content(t, &o, off, length); got != "four"[off:off+length] {
					t.Errorf("%d+%d: %q", off, length, got)
				}
			} else if _, err := r.OpenObject(r.ctx, &o, off, length); !ashlar.Is(err, ashlar.Invalid) {
				t.Errorf("%d+%d: %v", off, length, err)
			}
		}
	}
	o.Bytes = 9 // more than its extents have
	for _, off := range []uint64{3, 4} {
		if _, err := r.OpenObject(r.ctx, &o, off, 2); err == nil {
			t.Errorf("bytes %d+2 of four are read", off)
		}
	}
}

// A move leaves a request with an old layout. It must read the record, and report if it cannot.
func TestFaultsAfterAMoveAreReported(t *testing.T) {
	owners := func(s *scene) error {
		_, err := s.refs.Owners(s.ctx, nil)
		return err
	}
	for name, run := range map[string]step{"a change of the bucket": enableVersions, "a walk": owners} {
		synctest.Test(t, func(t *testing.T) {
			given := newScene(t, 1, putObject("x"))
			for n := 3; ; n++ {
				s, calls := given.fork(), 0
				s.calls.before = func(c call) error {
					if calls == 0 && bytes.Equal(c.key, writegate.Key(writegate.SortRenamed)) { // a walk reads these before the record
						return nil
					}
					switch calls++; calls {
					case 2: // it has read the record
						return elsewhere(moveAway)(s)
					case n:
						return errInjected
					}
					return nil
				}
				err := run(s)
				if calls < n {
					want(t, err, nil)
					return
				}
				if !errors.Is(err, errInjected) {
					t.Errorf("%s, call %d fails: %v", name, n, err)
				}
			}
		})
	}
}
