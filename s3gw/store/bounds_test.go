package store_test

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func isError(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func hasKind(kind ashlar.Kind) func(error) bool {
	return func(err error) bool { return ashlar.Is(err, kind) }
}

func createUploadWith(up store.Upload) Step {
	return func(s *Scene) error {
		up := up
		up.Bucket = "b"
		id, err := s.CreateUpload(s.Ctx, &up)
		if err == nil {
			s.UploadID = id
		}
		return err
	}
}

// Such a request must not replace a null version.
func TestRequestsThatNeedVersioningFailWithoutIt(t *testing.T) {
	versioned := store.Conditions{Versioned: true}
	for name, run := range map[string]Step{
		"put": PutWith(store.PutRequest{Conditions: versioned}, "new"), "complete": CompleteWith(versioned),
		"delete": func(s *Scene) error { return Unput(s.Ctx, s.Store, "b", "k", versioned) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutObject("null"), UploadParts)
			s.Rejects(name, run, isError(store.ErrBucketState))
			s.Do(SuspendVersions)
			s.Rejects(name, run, isError(store.ErrBucketState))
			s.Do(Elsewhere(EnableVersions), run, HeadVersion("null"))
		})
	}
}

func TestBadRequestsChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, createUploadWith(store.Upload{Key: "k", ChecksumAlgorithm: store.CRC32}), UploadPart(1, "part"))
		s.Rejects("a key with NUL", createUploadWith(store.Upload{Key: "\x00"}), isError(storeerr.ErrBadKey))
		s.Rejects("an unknown encryption key", createUploadWith(store.Upload{Key: "k", Encryption: &store.Encryption{Mode: store.SSEKMS, KeyID: "unknown"}}),
			isError(store.ErrNoSuchEncryptionKey))
		s.Rejects("a part with another algorithm", func(s *Scene) error {
			listed := store.CompletePart{Number: 1, ETag: MD5Hex("part"), Checksum: &store.Checksum{Algorithm: store.CRC32C, Value: make([]byte, 4)}}
			_, err := s.CompleteUpload(s.Ctx, "b", "k", s.UploadID, []store.CompletePart{listed}, nil, store.Conditions{})
			return err
		}, isError(store.ErrBadDigest))
		s.Rejects("too many bytes", SetQuota(store.Quota{Bytes: store.QuotaMax + 1}), hasKind(ashlar.Invalid))
		s.Rejects("too many objects", SetQuota(store.Quota{Objects: store.QuotaMax + 1}), hasKind(ashlar.Invalid))
		s.Do(SetQuota(store.Quota{Bytes: store.QuotaMax, Objects: store.QuotaMax}), PutObject("fits"))
	})
}

// stallingBody takes its time to report its end.
type stallingBody struct {
	*MemBody
	stall time.Duration
}

func (b stallingBody) Read(p []byte) (int, error) {
	n, err := b.MemBody.Read(p)
	if err == io.EOF {
		time.Sleep(b.stall)
	}
	return n, err
}

// The search for orphans may free stripes that no row has referred to for an hour.
func TestNoRowRefersToStripesThatWereWrittenLongAgo(t *testing.T) {
	for name, write := range map[string]func(*Scene, time.Duration) error{
		"put": func(s *Scene, stall time.Duration) error {
			_, err := s.PutObject(s.Ctx, &store.PutRequest{Bucket: "b", Key: "k"}, stallingBody{Body([]byte("new")), stall})
			return err
		},
		"part": func(s *Scene, stall time.Duration) error {
			_, err := s.PutPart(s.Ctx, "b", "k", s.UploadID, 1, stallingBody{Body([]byte("new")), stall})
			return err
		},
		"rewrite": func(s *Scene, stall time.Duration) error {
			s.Written = func(*faketest.Extent) {
				s.Stripes.BeforeRead = func(wire.ReadRequest) error {
					s.Stripes.BeforeRead = nil
					time.Sleep(stall)
					return nil
				}
			}
			return RunTasks(false)(s)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutObject("old"), BeginUpload, WidenCode)
			s.Rejects(name, func(s *Scene) error { return write(s, time.Hour+1) }, hasKind(ashlar.Unavailable))
			Want(t, write(s, time.Hour), nil)
		})
	}
}

// retiringKeys seals once, and then selects a key that it cannot use.
type retiringKeys struct {
	Keys
	sealed bool
}

func (k *retiringKeys) Selects(store.EncryptionMode, string) string { return "next" }

func (k *retiringKeys) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	if k.sealed {
		return "", nil, ErrInjected
	}
	k.sealed = true
	return k.Keys.Seal(ctx, mode, name, data, aad)
}

func TestNothingIsStoredUnderARetiredKey(t *testing.T) {
	sealed := &store.Encryption{Mode: store.SSES3}
	for name, run := range map[string]Step{
		"put": PutWith(store.PutRequest{Encryption: sealed}, "new"), "upload": createUploadWith(store.Upload{Key: "k", Encryption: sealed}),
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1)
			*s.Internals().Keys = &retiringKeys{Keys: (*s.Internals().Keys).(Keys)}
			s.Rejects(name, run, isError(ErrInjected))
		})
	}
}

func TestAnUploadIsRememberedForExactlyADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, UploadParts, CompleteUpload)
		ended := s.Head(t, "k", "").Modified
		for _, age := range []time.Duration{store.DoneKeep - 1, store.DoneKeep} {
			s.Internals().DB.Clock = func() time.Time { return ended.Add(age) }
			Want(t, s.ForgetUploads(s.Ctx, s.Bucket().Partition(0)), nil)
			if remembered := s.Census(t)[row.KindDone] == 1; remembered != (age < store.DoneKeep) {
				t.Errorf("after %v it is remembered: %t", age, remembered)
			}
		}
	})
}

func TestOnlyLongListsOfExtentsGetAManifest(t *testing.T) {
	for extents, manifests := range map[int]int{row.InlineExtentsMax: 0, row.InlineExtentsMax + 1: 1} {
		r := NewRig(t)
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		r.PutMany(t, b, "k", extents)
		if r.Census(t)[row.KindManifest] != manifests {
			t.Errorf("%d extents have %d manifests", extents, r.Census(t)[row.KindManifest])
		}
	}
}

// Replicas and imports bring their ids, and two keys may have the same.
func TestVersionsWithTheSameForeignIDKeepTheirOwnManifests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, id := NewScene(t, 1, EnableVersions), row.NewVersionID(time.Now())
		sizes := map[string]int{"a": row.InlineExtentsMax + 1, "b": row.InlineExtentsMax + 2}
		for key, n := range sizes {
			Want(t, s.Internals().Txns.Mutate(s.Ctx, s.Bucket(), key, func(ch *keytxn.Change) error {
				ch.ForeignID = true
				return ch.PutOnTop(s.Ctx, &row.Object{Format: row.Format, Version: id[:], EtagParts: uint32(n)}, content.Content{Extents: make([]ashlar.Extent, n)})
			}), nil)
		}
		for key, n := range sizes {
			if got := len(s.Head(t, key, "").Extents); got != n {
				t.Errorf("%s has %d extents, want %d", key, got, n)
			}
		}
	})
}

// A row can be well-formed and still name extents that make no sense.
func TestImpossibleExtentsAreNoProofOfAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("old"), UploadParts)
		s.Calls.OnRow = func(r *meta.Row) {
			var object row.Object
			var part row.Part
			if r.Key[0] == row.KindObject && row.Decode(r.Key, r.Value, &object) == nil {
				object.Extents.Layouts = nil
				r.Value, _ = row.Encode(&object)
			} else if r.Key[0] == row.KindPart && row.Decode(r.Key, r.Value, &part) == nil {
				part.Extents.Layouts = nil
				r.Value, _ = row.Encode(&part)
			}
		}
		for name, read := range map[string]Step{"head": HeadVersion(""), "object": AskRefers("old"), "part": AskRefers("part")} {
			if err := read(s); !ashlar.Is(err, ashlar.Corrupt) || !strings.Contains(err.Error(), "unknown layout") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// An upload without an algorithm can still be checked with the one that its parts came with.
func TestCompletionChecksAChecksumOfItsParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, BeginUpload)
		crc := func(data []byte) []byte { return binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data)) }
		whole := crc([]byte("part"))
		s.Part(t, "k", s.UploadID, 1, "part", &store.Checksum{Algorithm: store.CRC32, Value: whole})
		for i, c := range []struct {
			sum  store.Checksum
			want error
		}{
			{store.Checksum{store.CRC32, whole, 0}, nil}, {store.Checksum{store.CRC32, crc(whole), 1}, nil},
			{store.Checksum{store.CRC32, whole, 1}, store.ErrBadDigest}, {store.Checksum{store.CRC32, crc(whole), 0}, store.ErrBadDigest}, {store.Checksum{store.CRC32C, whole, 0}, store.ErrBadDigest},
		} {
			_, err := s.Fork().CompleteUpload(s.Ctx, "b", "k", s.UploadID, []store.CompletePart{{Number: 1, ETag: MD5Hex("part")}}, &c.sum, store.Conditions{})
			if !errors.Is(err, c.want) {
				t.Errorf("checksum %d: %v", i, err)
			}
		}
	})
}

func TestCompletionChecksTheCustomersKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, createUploadWith(store.Upload{Key: "k", ChecksumAlgorithm: store.CRC32, Encryption: &store.Encryption{Mode: store.SSEC, CustomerKey: Customer}}))
		part, err := s.PutPartWith(s.Ctx, "b", "k", s.UploadID, 1, Customer, Body([]byte("part")))
		Want(t, err, nil)
		for i, c := range []struct {
			cond store.Conditions
			want error
		}{
			{store.Conditions{CustomerKey: Customer}, nil}, {store.Conditions{KeyOptional: true}, nil},
			{store.Conditions{}, store.ErrCustomerKey}, {store.Conditions{CustomerKey: make([]byte, len(Customer)), KeyOptional: true}, store.ErrCustomerKey},
		} {
			if _, err := s.Fork().CompleteUpload(s.Ctx, "b", "k", s.UploadID, []store.CompletePart{{Number: 1, ETag: part.ETag}}, nil, c.cond); !errors.Is(err, c.want) {
				t.Errorf("completion %d: %v", i, err)
			}
		}
	})
}

// HTTP's dates have no fractions, so a client repeats the time of an object without its own.
func TestDatesOfACopyHaveWholeSeconds(t *testing.T) {
	told := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	modified := told.Add(time.Second - 1)
	Want(t, store.JudgeSource(store.Conditions{IfUnmodifiedSince: &told}, "", modified), nil)
	Want(t, store.JudgeSource(store.Conditions{IfModifiedSince: &told}, "", modified), store.ErrPreconditionFailed)
}

func TestNothingMovesWithoutAFormedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"), WidenCode)
		page, err := s.Rewriter().Outdated(s.Ctx, 0, nil, 0)
		Want(t, err, nil)
		s.Map.Groups = nil
		_, err = page.List[0].Run(s.Ctx, AdmitAll)
		Want(t, err, storeerr.ErrNotFormed)
		Want(t, MoveTo(1)(s), storeerr.ErrNotFormed)
	})
}
