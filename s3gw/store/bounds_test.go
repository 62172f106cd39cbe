package store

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
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// rejects requires that a step fails as expected, and leaves the rows and the stripes as they were.
func (s *scene) rejects(name string, run step, expected func(error) bool) {
	s.t.Helper()
	before := s.fork().settled()
	if err := run(s); !expected(err) {
		s.t.Errorf("%s: %v", name, err)
	}
	if after := s.fork().settled(); after != before {
		s.t.Errorf("%s leaves:\n%s\nwant:\n%s", name, after, before)
	}
}

func isError(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func hasKind(kind ashlar.Kind) func(error) bool {
	return func(err error) bool { return ashlar.Is(err, kind) }
}

func createUploadWith(up Upload) step {
	return func(s *scene) error {
		up := up
		up.Bucket = "b"
		id, err := s.CreateUpload(s.ctx, &up)
		if err == nil {
			s.uploadID = id
		}
		return err
	}
}

// Such a request must not replace a null version.
func TestRequestsThatNeedVersioningFailWithoutIt(t *testing.T) {
	versioned := Conditions{Versioned: true}
	for name, run := range map[string]step{
		"put": putWith(PutRequest{Conditions: versioned}, "new"), "complete": completeWith(versioned),
		"delete": func(s *scene) error { return s.unput(s.ctx, "b", "k", versioned) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putObject("null"), uploadParts)
			s.rejects(name, run, isError(ErrBucketState))
			s.do(suspendVersions)
			s.rejects(name, run, isError(ErrBucketState))
			s.do(elsewhere(enableVersions), run, headVersion("null"))
		})
	}
}

func TestBadRequestsChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, createUploadWith(Upload{Key: "k", ChecksumAlgorithm: CRC32}), uploadPart(1, "part"))
		s.rejects("a key with NUL", createUploadWith(Upload{Key: "\x00"}), isError(storeerr.ErrBadKey))
		s.rejects("an unknown encryption key", createUploadWith(Upload{Key: "k", Encryption: &Encryption{Mode: SSEKMS, KeyID: "unknown"}}),
			isError(ErrNoSuchEncryptionKey))
		s.rejects("a part with another algorithm", func(s *scene) error {
			listed := CompletePart{Number: 1, ETag: md5hex("part"), Checksum: &Checksum{Algorithm: CRC32C, Value: make([]byte, 4)}}
			_, err := s.CompleteUpload(s.ctx, "b", "k", s.uploadID, []CompletePart{listed}, nil, Conditions{})
			return err
		}, isError(ErrBadDigest))
		s.rejects("too many bytes", setQuota(Quota{Bytes: QuotaMax + 1}), hasKind(ashlar.Invalid))
		s.rejects("too many objects", setQuota(Quota{Objects: QuotaMax + 1}), hasKind(ashlar.Invalid))
		s.do(setQuota(Quota{Bytes: QuotaMax, Objects: QuotaMax}), putObject("fits"))
	})
}

// stallingBody takes its time to report its end.
type stallingBody struct {
	*testBody
	stall time.Duration
}

func (b stallingBody) Read(p []byte) (int, error) {
	n, err := b.testBody.Read(p)
	if err == io.EOF {
		time.Sleep(b.stall)
	}
	return n, err
}

// The search for orphans may free stripes that no row has referred to for an hour.
func TestNoRowRefersToStripesThatWereWrittenLongAgo(t *testing.T) {
	for name, write := range map[string]func(*scene, time.Duration) error{
		"put": func(s *scene, stall time.Duration) error {
			_, err := s.PutObject(s.ctx, &PutRequest{Bucket: "b", Key: "k"}, stallingBody{body([]byte("new")), stall})
			return err
		},
		"part": func(s *scene, stall time.Duration) error {
			_, err := s.PutPart(s.ctx, "b", "k", s.uploadID, 1, stallingBody{body([]byte("new")), stall})
			return err
		},
		"rewrite": func(s *scene, stall time.Duration) error {
			s.written = func(*memExtent) {
				s.stripes.beforeRead = func(wire.ReadRequest) error {
					s.stripes.beforeRead = nil
					time.Sleep(stall)
					return nil
				}
			}
			return runTasks(false)(s)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putObject("old"), beginUpload, widenCode)
			s.rejects(name, func(s *scene) error { return write(s, time.Hour+1) }, hasKind(ashlar.Unavailable))
			want(t, write(s, time.Hour), nil)
		})
	}
}

// retiringKeys seals once, and then selects a key that it cannot use.
type retiringKeys struct {
	testKeys
	sealed bool
}

func (k *retiringKeys) Selects(EncryptionMode, string) string { return "next" }

func (k *retiringKeys) Seal(ctx context.Context, mode EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	if k.sealed {
		return "", nil, errInjected
	}
	k.sealed = true
	return k.testKeys.Seal(ctx, mode, name, data, aad)
}

func TestNothingIsStoredUnderARetiredKey(t *testing.T) {
	sealed := &Encryption{Mode: SSES3}
	for name, run := range map[string]step{
		"put": putWith(PutRequest{Encryption: sealed}, "new"), "upload": createUploadWith(Upload{Key: "k", Encryption: sealed}),
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1)
			s.keys = &retiringKeys{testKeys: s.keys.(testKeys)}
			s.rejects(name, run, isError(errInjected))
		})
	}
}

func TestAnUploadIsRememberedForExactlyADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, uploadParts, completeUpload)
		ended := s.head(t, "k", "").Modified
		for _, age := range []time.Duration{doneKeep - 1, doneKeep} {
			s.db.Clock = func() time.Time { return ended.Add(age) }
			want(t, s.forget(s.ctx, s.bucket().Partition(0)), nil)
			if remembered := s.census(t)[row.KindDone] == 1; remembered != (age < doneKeep) {
				t.Errorf("after %v it is remembered: %t", age, remembered)
			}
		}
	})
}

func TestOnlyLongListsOfExtentsGetAManifest(t *testing.T) {
	for extents, manifests := range map[int]int{row.InlineExtentsMax: 0, row.InlineExtentsMax + 1: 1} {
		r := newRig(t)
		b, err := r.catalog.Lookup(r.ctx, "b")
		want(t, err, nil)
		if r.putMany(t, b, "k", extents); r.census(t)[row.KindManifest] != manifests {
			t.Errorf("%d extents have %d manifests", extents, r.census(t)[row.KindManifest])
		}
	}
}

// Replicas and imports bring their ids, and two keys may have the same.
func TestVersionsWithTheSameForeignIDKeepTheirOwnManifests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, id := newScene(t, 1, enableVersions), row.NewVersionID(time.Now())
		sizes := map[string]int{"a": row.InlineExtentsMax + 1, "b": row.InlineExtentsMax + 2}
		for key, n := range sizes {
			want(t, s.txns.Mutate(s.ctx, s.bucket(), key, func(ch *keytxn.Change) error {
				ch.ForeignID = true
				return ch.PutOnTop(s.ctx, &row.Object{Format: row.Format, Version: id[:], EtagParts: uint32(n)}, content.Content{Extents: make([]ashlar.Extent, n)})
			}), nil)
		}
		for key, n := range sizes {
			if got := len(s.head(t, key, "").Extents); got != n {
				t.Errorf("%s has %d extents, want %d", key, got, n)
			}
		}
	})
}

// A row can be well-formed and still name extents that make no sense.
func TestImpossibleExtentsAreNoProofOfAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("old"), uploadParts)
		s.calls.onRow = func(r *meta.Row) {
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
		for name, read := range map[string]step{"head": headVersion(""), "object": askRefers("old"), "part": askRefers("part")} {
			if err := read(s); !ashlar.Is(err, ashlar.Corrupt) || !strings.Contains(err.Error(), "unknown layout") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// An upload without an algorithm can still be checked with the one that its parts came with.
func TestCompletionChecksAChecksumOfItsParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, beginUpload)
		crc := func(data []byte) []byte { return binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data)) }
		whole := crc([]byte("part"))
		s.part(t, "k", s.uploadID, 1, "part", &Checksum{Algorithm: CRC32, Value: whole})
		for i, c := range []struct {
			sum  Checksum
			want error
		}{
			{Checksum{CRC32, whole, 0}, nil}, {Checksum{CRC32, crc(whole), 1}, nil},
			{Checksum{CRC32, whole, 1}, ErrBadDigest}, {Checksum{CRC32, crc(whole), 0}, ErrBadDigest}, {Checksum{CRC32C, whole, 0}, ErrBadDigest},
		} {
			_, err := s.fork().CompleteUpload(s.ctx, "b", "k", s.uploadID, []CompletePart{{Number: 1, ETag: md5hex("part")}}, &c.sum, Conditions{})
			if !errors.Is(err, c.want) {
				t.Errorf("checksum %d: %v", i, err)
			}
		}
	})
}

func TestCompletionChecksTheCustomersKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, createUploadWith(Upload{Key: "k", ChecksumAlgorithm: CRC32, Encryption: &Encryption{Mode: SSEC, CustomerKey: customer}}))
		part, err := s.PutPartWith(s.ctx, "b", "k", s.uploadID, 1, customer, body([]byte("part")))
		want(t, err, nil)
		for i, c := range []struct {
			cond Conditions
			want error
		}{
			{Conditions{CustomerKey: customer}, nil}, {Conditions{KeyOptional: true}, nil},
			{Conditions{}, ErrCustomerKey}, {Conditions{CustomerKey: make([]byte, len(customer)), KeyOptional: true}, ErrCustomerKey},
		} {
			if _, err := s.fork().CompleteUpload(s.ctx, "b", "k", s.uploadID, []CompletePart{{Number: 1, ETag: part.ETag}}, nil, c.cond); !errors.Is(err, c.want) {
				t.Errorf("completion %d: %v", i, err)
			}
		}
	})
}

// HTTP's dates have no fractions, so a client repeats the time of an object without its own.
func TestDatesOfACopyHaveWholeSeconds(t *testing.T) {
	told := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	modified := told.Add(time.Second - 1)
	want(t, judgeSource(Conditions{IfUnmodifiedSince: &told}, "", modified), nil)
	want(t, judgeSource(Conditions{IfModifiedSince: &told}, "", modified), ErrPreconditionFailed)
}

func TestNothingMovesWithoutAFormedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"), widenCode)
		page, err := s.Rewriter().Outdated(s.ctx, 0, nil, 0)
		want(t, err, nil)
		s.m.Groups = nil
		_, err = page.List[0].Run(s.ctx, admitAll)
		want(t, err, storeerr.ErrNotFormed)
		want(t, moveTo(1)(s), storeerr.ErrNotFormed)
	})
}
