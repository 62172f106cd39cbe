package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/iotest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/compress"
	"ashlar/s3gw/internal/objectdata/content"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var encryptionKinds = []*store.Encryption{nil, {Mode: store.SSES3}, {Mode: store.SSEKMS, KeyID: "other"}, {Mode: store.SSEC, CustomerKey: Customer}}

// logLines returns n bytes that shrink, and that differ at every offset.
func logLines(random *rand.Rand, n int) (text []byte) {
	for len(text) < n {
		text = fmt.Appendf(text, "%x level=info msg=\"the request was served\" status=200 %s\n", random.Uint32(), bytes.Repeat([]byte("- "), 200))
	}
	return text[:n]
}

func noise(random *rand.Rand, n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(random.Uint32()), byte(random.Uint32())}).Read(data)
	return data
}

// texture returns n bytes that shrink, do not, or do so only on one side of some offset.
func texture(random *rand.Rand, n int) []byte {
	cut := random.IntN(n + 1)
	switch random.IntN(5) {
	case 0:
		return noise(random, n)
	case 1:
		return append(noise(random, cut), logLines(random, n-cut)...)
	case 2:
		return append(logLines(random, cut), noise(random, n-cut)...)
	}
	return logLines(random, n)
}

// nearEdge returns a number up to limit, mostly one at an edge of a block, a package or a part.
func nearEdge(random *rand.Rand, limit int) int {
	unit := []int{1, sse.PackageBytes, compress.BlockBytes, store.PartBytesMin}[random.IntN(4)]
	return min(max(random.IntN(limit/unit+1)*unit+random.IntN(3)-1, 0), limit)
}

// streamBytes returns the length of an object's extents without the tags of encryption.
func streamBytes(o *store.Object) (sum uint64) {
	for _, x := range o.Extents {
		if o.Encryption != nil {
			x.Bytes = sse.PlainBytes(x.Bytes)
		}
		sum += x.Bytes
	}
	return sum
}

// twins are two stores that get the same requests. Only bucket "b" of the second is ever compressed.
type twins struct {
	t      *testing.T
	random *rand.Rand
	rigs   [2]*ClassRig
	model  map[place][]byte
	// seen counts the forms that were compared.
	seen map[string]int
}

type place struct{ bucket, key string }

var twinPlaces = []place{{"b", "0"}, {"b", "1"}, {"b", "2"}, {"plain", "0"}}

func (w *twins) each(fn func(*ClassRig) error) {
	w.t.Helper()
	for _, r := range w.rigs {
		Want(w.t, fn(r), nil)
	}
}

func (w *twins) put(at place, e *store.Encryption) {
	data, sized := texture(w.random, nearEdge(w.random, []int{300, 70_000, 3 * compress.BlockBytes}[w.random.IntN(3)])), w.random.IntN(4) > 0
	w.each(func(r *ClassRig) error {
		b := Body(data)
		if !sized {
			b.N = -1
		}
		_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: at.bucket, Key: at.key, Encryption: e}, b)
		return err
	})
	w.model[at] = data
}

// upload may change the setting between the parts.
func (w *twins) upload(key string, e *store.Encryption) {
	parts := [][]byte{texture(w.random, store.PartBytesMin+w.random.IntN(2)*999), texture(w.random, nearEdge(w.random, 2*compress.BlockBytes))}
	for i, r := range w.rigs {
		id := r.Upload(w.t, key, store.Upload{Encryption: e, ChecksumAlgorithm: store.CRC32C})
		for n, data := range parts {
			if i == 1 {
				Want(w.t, r.SetCompression(r.Ctx, "b", w.random.IntN(4) > 0), nil)
			}
			_, err := r.PutPartWith(r.Ctx, "b", key, id, n+1, CustomerKeyOf(e), Body(data))
			Want(w.t, err, nil)
		}
		_, listed, _, err := r.ListParts(r.Ctx, "b", key, id, 0, 9)
		Want(w.t, err, nil)
		var list []store.CompletePart
		for n, p := range listed {
			list = append(list, store.CompletePart{Number: p.Number, ETag: p.ETag})
			if p.Bytes != uint64(len(parts[n])) {
				w.t.Fatalf("part %d is listed with %d bytes, want %d", p.Number, p.Bytes, len(parts[n]))
			}
		}
		_, err = r.CompleteUpload(r.Ctx, "b", key, id, list, nil, store.Conditions{CustomerKey: CustomerKeyOf(e)})
		Want(w.t, err, nil)
	}
	w.model[place{"b", key}] = slices.Concat(parts...)
}

func (w *twins) copy(from, to place, e *store.Encryption) {
	w.each(func(r *ClassRig) error {
		req := &store.CopyRequest{Put: store.PutRequest{Bucket: to.bucket, Key: to.key, Encryption: e}, Replace: true}
		req.Source.Bucket, req.Source.Key = from.bucket, from.key
		req.SourceKey = CustomerKeyOf(r.Unlocked(w.t, from.bucket, from.key, "").Encryption)
		_, err := r.CopyObject(r.Ctx, req)
		return err
	})
	w.model[to] = w.model[from]
}

// replicate reads and writes as bucket replication does.
func (w *twins) replicate(from, to place) {
	w.each(func(r *ClassRig) error {
		source := r.Unlocked(w.t, from.bucket, from.key, "")
		replica := &store.Replica{ID: row.NewVersionID(r.Clock.Now()), Modified: source.Modified}
		_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: to.bucket, Key: to.key, Conditions: store.Conditions{Replica: replica}},
			Body([]byte(r.Content(w.t, &source, 0, source.Bytes))))
		return err
	})
	w.model[to] = w.model[from]
}

// convert converts all versions of a key.
func (w *twins) convert(key string, compress bool) {
	r := w.rigs[1]
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "b", Prefix: key, Max: store.ListMax})
	Want(w.t, err, nil)
	for _, v := range page.Objects {
		done, err := r.Convert(key, v.Version, compress)
		Want(w.t, err, nil)
		w.seen[fmt.Sprint("conversion to compressed ", compress)] += int(done.Versions)
		if again, err := r.Convert(key, v.Version, compress); err != nil || again.Bytes > 0 {
			w.t.Fatalf("a second conversion has copied %+v: %v", again, err)
		}
		if v.DeleteMarker || compress {
			continue
		}
		if o := r.Head(w.t, key, v.Version); !o.EncryptedBy(store.SSEC) && streamBytes(&o) != o.Bytes {
			w.t.Fatalf("%d bytes are decompressed to %d", o.Bytes, streamBytes(&o))
		}
	}
}

// step does something to a place.
func (w *twins) step(at place, versioned bool) {
	from, e := twinPlaces[w.random.IntN(len(twinPlaces))], encryptionKinds[w.random.IntN(len(encryptionKinds))]
	_, exists := w.model[from]
	switch n := w.random.IntN(12); {
	case n < 2 && exists:
		w.copy(from, at, e)
	case n == 2 && w.model[at] != nil:
		w.copy(at, at, nil)
	case n == 3 && exists && versioned:
		w.replicate(from, at)
	case n < 7 && at.bucket == "b":
		w.convert(at.key, w.random.IntN(2) == 0)
	case n == 7:
		Want(w.t, w.rigs[1].SetCompression(w.rigs[1].Ctx, "b", w.random.IntN(3) > 0), nil)
	case n == 8:
		w.each(func(r *ClassRig) error {
			_, err := r.DeleteObject(r.Ctx, at.bucket, at.key, "", "me", store.Conditions{})
			return err
		})
		delete(w.model, at)
	default:
		w.put(at, e)
	}
}

// compare checks that r shows an object as the plain store does, and has the content of the model.
func (w *twins) compare(r *Rig, at place) {
	data, exists := w.model[at]
	if !exists {
		return
	}
	o := r.Unlocked(w.t, at.bucket, at.key, "")
	visible := func(o store.Object) []any {
		if o.Encryption != nil && store.Masks(o.Encryption.Mode) { // the ETag depends on the data key
			o.ETag = string(o.Encryption.Mode)
		}
		return []any{o.ETag, o.Bytes, o.PartBytes, o.PartSums, o.Checksum, o.StorageClass}
	}
	if got, plain := visible(o), visible(w.rigs[0].Unlocked(w.t, at.bucket, at.key, "")); !reflect.DeepEqual(got, plain) {
		w.t.Fatalf("%v is %v, and without compression %v", at, got, plain)
	}
	if streamBytes(&o) != o.Bytes {
		w.seen[fmt.Sprint("parts ", len(o.PartBytes) > 0, ", ", o.Encryption != nil && o.Encryption.Mode != "")]++
	}
	ranges, off := [][2]int{{0, len(data)}}, 0
	for _, n := range o.PartBytes {
		ranges, off = append(ranges, [2]int{off, off + int(n)}), off+int(n)
	}
	for range 4 {
		a, b := nearEdge(w.random, len(data)), nearEdge(w.random, len(data))
		ranges = append(ranges, [2]int{min(a, b), max(a, b)})
	}
	for _, span := range ranges {
		rc, err := r.OpenObject(r.Ctx, &o, uint64(span[0]), uint64(span[1]-span[0]))
		Want(w.t, err, nil)
		var src io.Reader = rc
		if w.random.IntN(2) == 0 {
			src = iotest.HalfReader(rc) // which hides WriteTo
		}
		got := bytes.NewBuffer(make([]byte, 0, span[1]-span[0]+bytes.MinRead))
		if _, err := io.Copy(got, src); err != nil || !bytes.Equal(got.Bytes(), data[span[0]:span[1]]) {
			w.t.Fatalf("bytes %v of %v, which has %d: read %d: %v", span, at, len(data), got.Len(), err)
		}
		Want(w.t, rc.Close(), nil)
	}
}

// checkTransition checks that the rule of bucket "b" has moved an object's extents.
func (w *twins) checkTransition(at place) {
	if at.bucket != "b" || len(w.model[at]) == 0 {
		return
	}
	o := w.rigs[1].Head(w.t, at.key, "")
	if o.StorageClass != "WARM" || slices.ContainsFunc(o.Extents, func(x ashlar.Extent) bool { return x.Bytes > 0 && x.Table != 1 }) {
		w.t.Errorf("%v has class %q and extents %+v", at, o.StorageClass, o.Extents)
	}
	if streamBytes(&o) != o.Bytes {
		w.seen[fmt.Sprint("transition, encrypted ", o.Encryption != nil)]++
	}
}

// compareUsage checks that the counters count logical bytes, and that the saving is that of the extents.
func (w *twins) compareUsage(r *Rig) {
	plain, err := w.rigs[0].BucketUsage(r.Ctx, "b")
	Want(w.t, err, nil)
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
	Want(w.t, err, nil)
	for _, v := range page.Objects {
		if !v.DeleteMarker {
			o := r.Unlocked(w.t, "b", v.Key, v.Version)
			plain.SavedBytes += int64(o.Bytes) - int64(streamBytes(&o))
		}
	}
	if got, err := r.BucketUsage(r.Ctx, "b"); err != nil || got != plain {
		w.t.Fatalf("the usage is %+v, want %+v: %v", got, plain, err)
	}
	r.Audit(w.t)
}

func TestCompressedObjectsEqualPlainOnes(t *testing.T) {
	const allSeeds = 8
	seen, seeds := map[string]int{}, racetest.Scaled(integrationtest.Scaled(t, allSeeds, 1), 1)
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &twins{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), model: map[place][]byte{}, seen: seen}
			w.rigs = [2]*ClassRig{NewClassRig(t), NewClassRig(t)}
			r, versioned := w.rigs[1], seed >= 4
			w.each(func(r *ClassRig) error { return r.CreateBucket(r.Ctx, "me", "plain", "") })
			for _, bucket := range []string{"b", "plain"} {
				if versioned {
					w.each(func(r *ClassRig) error { return r.SetVersioning(r.Ctx, bucket, store.VersioningEnabled) })
				}
			}
			Want(t, r.SetCompression(r.Ctx, "b", true), nil)
			recovered := r.Branch(t)
			*recovered.Internals().Keys = *r.Internals().Keys
			for n := range 24 {
				at := twinPlaces[w.random.IntN(len(twinPlaces))]
				if n == 18 {
					at.bucket = "b"
					w.upload(at.key, encryptionKinds[seed%len(encryptionKinds)])
				} else {
					w.step(at, versioned)
				}
				r.EmptyTrash(t)
				w.compare(r.Rig, at)
				w.compareUsage(r.Rig)
			}
			r.ResealAll(t, true)
			r.Split(t, seed%4)
			w.compareUsage(r.Rig)
			w.each(func(r *ClassRig) error {
				r.Rule(t, lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: 1}}})
				r.Pass(t, 3)
				_, err := r.Work(t, (*store.Rewriter).Transitions)
				return err
			})
			r.EmptyTrash(t)
			recovered.Adopt(t, r.Rig, w.random)
			for _, at := range twinPlaces {
				w.compare(r.Rig, at)
				w.compare(recovered, at)
				w.checkTransition(at)
			}
			w.compareUsage(r.Rig)
			w.compareUsage(recovered)
		})
	}
	for _, form := range []string{"parts false, false", "parts false, true", "parts true, false", "parts true, true",
		"conversion to compressed false", "conversion to compressed true", "transition, encrypted false", "transition, encrypted true"} {
		if seen[form] == 0 && seeds == allSeeds {
			t.Errorf("no seed has had %q: %v", form, seen)
		}
	}
}

func TestRangeOfCompressedObjectReadsOnlyItsBlocks(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	// Blocks that do not shrink behind one that does are the worst case.
	data := append(logLines(random, compress.BlockBytes), noise(random, 8*ashlar.MiB)...)
	for _, e := range encryptionKinds[:2] {
		r := Encrypted(t)
		Want(t, r.SetCompression(r.Ctx, "b", true), nil)
		o := r.PutBytes(t, "k", e, data)
		var read, requests uint64
		r.Stripes.BeforeRead = func(req wire.ReadRequest) error { read, requests = read+req.Length, requests+1; return nil }
		for _, off := range []int{0, 5000, 4*ashlar.MiB - 2000, len(data) - 4096} {
			read, requests = 0, 0
			if r.Content(t, &o, uint64(off), 4096) != string(data[off:off+4096]) || read > ashlar.MiB || requests > 2 || streamBytes(&o) >= o.Bytes {
				t.Errorf("4 KiB at %d of %d stored bytes: %d bytes in %d requests", off, streamBytes(&o), read, requests)
			}
		}
	}
}

// Only rows with compressed blocks need the new format.
func TestFormatFollowsTheContent(t *testing.T) {
	r, random := NewClassRig(t), rand.New(rand.NewPCG(1, 0))
	formats := func(wanted map[byte]uint32) {
		t.Helper()
		got := map[byte]uint32{}
		for shard := range ashlar.ShardID(Shards) {
			for _, rw := range r.Rows(t, shard) {
				if m := map[byte]row.Message{row.KindObject: &row.Object{}, row.KindManifest: &row.Manifest{}, row.KindPart: &row.Part{}}[rw.Key[0]]; m != nil {
					Want(t, row.Decode(rw.Key, rw.Value, m), nil)
					got[rw.Key[0]] = m.GetFormat()
				}
			}
		}
		r.Audit(t)
		if !reflect.DeepEqual(got, wanted) {
			t.Errorf("the formats are %v, want %v", got, wanted)
		}
	}
	r.PutBytes(t, "k", nil, logLines(random, 9999))
	if _, err := r.Convert("k", "", true); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a conversion in a bucket that older releases may open: %v", err)
	}
	Want(t, r.SetCompression(r.Ctx, "b", true), nil)
	data := noise(random, 3*compress.BlockBytes)
	if o := r.PutBytes(t, "k", nil, data); !bytes.Equal(r.Stripes.Live[o.Extents[0].Write].Data, data) {
		t.Error("what does not shrink is not stored as it is")
	}
	formats(map[byte]uint32{row.KindObject: row.Format})
	id := r.Upload(t, "k", store.Upload{})
	r.Part(t, "k", id, 1, string(logLines(random, 9999)), nil)
	formats(map[byte]uint32{row.KindObject: row.Format, row.KindPart: row.FormatCompressed})
	_, err := r.Complete(id, "k", 1)
	Want(t, err, nil)
	formats(map[byte]uint32{row.KindObject: row.FormatCompressed})

	part := logLines(random, 999)
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	Want(t, err, nil)
	var parted content.Content
	for n := range uint32(row.InlineExtentsMax + 1) {
		x, err := content.Write(r.Ctx, r, wire.WriteRequest{Bucket: b.ID, Key: "k", Part: n + 1, Bytes: -1}, bytes.NewReader(part), content.Encoding{})
		Want(t, err, nil)
		parted.Append(n+1, x)
	}
	m := &row.Object{Bytes: parted.Bytes(), EtagMd5: BigSum[:], EtagParts: uint32(len(parted.Extents))}
	Want(t, r.Internals().Txns.Mutate(r.Ctx, b, "k", func(ch *keytxn.Change) error { return ch.Put(r.Ctx, m, parted) }), nil)
	for _, format := range []uint32{row.FormatCompressed, row.Format} {
		_, err := r.Convert("k", "", format == row.FormatCompressed)
		Want(t, err, nil)
		r.EmptyTrash(t)
		formats(map[byte]uint32{row.KindObject: format, row.KindManifest: format})
		if r.Read(t, "b", "k") != string(bytes.Repeat(part, row.InlineExtentsMax+1)) {
			t.Errorf("format %d has other content", format)
		}
	}
}

func TestDownloadOutlastsAConversion(t *testing.T) {
	data := logLines(rand.New(rand.NewPCG(1, 0)), 6*ashlar.MiB) // more than the decoder reads ahead
	for n := range racetest.Scaled(4, 1) {
		r, compressed := NewClassRig(t), n%2 == 0
		Want(t, r.SetCompression(r.Ctx, "b", true), nil)
		Want(t, r.SetCompression(r.Ctx, "b", compressed), nil)
		o := r.PutBytes(t, "k", encryptionKinds[n/2], data)
		rc, err := r.OpenObject(r.Ctx, &o, 7, o.Bytes-7)
		Want(t, err, nil)
		var got bytes.Buffer
		_, err = io.CopyN(&got, rc, 1000)
		Want(t, err, nil)
		if done, err := r.Convert("k", "", !compressed); err != nil || done.Versions != 1 {
			t.Fatalf("converted %+v: %v", done, err)
		}
		r.EmptyTrash(t)
		if _, err = io.Copy(&got, rc); err != nil || !bytes.Equal(got.Bytes(), data[7:]) {
			t.Errorf("case %d: read %d bytes: %v", n, got.Len(), err)
		}
	}
}

func TestConversionKeepsTheOriginalUnlessItSucceeds(t *testing.T) {
	text := logLines(rand.New(rand.NewPCG(1, 0)), compress.BlockBytes+9999)
	for name, disturb := range map[string]func(*ClassRig){
		"a damaged index": func(r *ClassRig) {
			Want(t, r.SetCompression(r.Ctx, "b", false), nil)
			r.PutBytes(t, "k", nil, text) // the tag of encryption would show the damage
			r.Written = func(x *faketest.Extent) { x.Data[len(x.Data)-8]++ }
		},
		"a damaged copy": func(r *ClassRig) { r.Written = func(x *faketest.Extent) { x.Data[len(x.Data)/2]++ } },
		"a new version":  func(r *ClassRig) { r.Written = func(*faketest.Extent) { r.PutBytes(t, "k", nil, text) } },
		"a missing key":  func(r *ClassRig) { *r.Internals().Keys = nil },
		"a full shard": func(r *ClassRig) {
			r.Meta.OnCommit(func(context.Context, ashlar.ShardID, *meta.Txn, func() error) error {
				return ashlar.E("test", "", ashlar.Full, nil)
			})
		},
	} {
		r := NewClassRig(t)
		keys := *r.Internals().Keys
		r.PutBytes(t, "k", &store.Encryption{Mode: store.SSES3}, text)
		Want(t, r.SetCompression(r.Ctx, "b", true), nil)
		disturb(r)
		if done, err := r.Convert("k", "", true); err == nil || done.Versions > 0 {
			t.Errorf("%s: converted %+v: %v", name, done, err)
		}
		r.Meta.OnCommit(nil)
		*r.Internals().Keys = keys
		r.Audit(t)
		r.EmptyTrash(t)
		if r.Read(t, "b", "k") != string(text) {
			t.Errorf("%s: the content has changed", name)
		}
	}
}

func TestDamagedBlockIsCorrupt(t *testing.T) {
	r := Encrypted(t)
	Want(t, r.SetCompression(r.Ctx, "b", true), nil)
	for _, e := range encryptionKinds[:2] {
		o := r.PutBytes(t, "k", e, logLines(rand.New(rand.NewPCG(1, 0)), 2*compress.BlockBytes))
		r.Stripes.Live[o.Extents[0].Write].Data[100]++
		rc, err := r.OpenObject(r.Ctx, &o, 0, o.Bytes)
		Want(t, err, nil)
		if n, err := io.Copy(io.Discard, rc); n > 0 || !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("read %d bytes: %v", n, err)
		}
	}
}

func TestCompressedWriteOfABadBodyLeavesNothing(t *testing.T) {
	r := NewRig(t)
	Want(t, r.SetCompression(r.Ctx, "b", true), nil)
	random := rand.New(rand.NewPCG(1, 0))
	for _, data := range [][]byte{nil, logLines(random, 999), noise(random, 9*compress.BlockBytes)} {
		for name, spoil := range map[string]func(*MemBody){
			"short": func(b *MemBody) { b.N++ }, "a wrong digest": func(b *MemBody) { b.Failure = store.ErrBadDigest },
			"long": func(b *MemBody) { b.R = io.MultiReader(b.R, bytes.NewReader([]byte{1})) },
		} {
			b := Body(data)
			spoil(b)
			if _, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k"}, b); err == nil || b.Failure != nil && !errors.Is(err, b.Failure) {
				t.Errorf("%s, %d bytes: %v", name, len(data), err)
			}
		}
	}
	r.Audit(t)
	if len(r.Stripes.Writes()) > 0 {
		t.Error("extents are left")
	}
}
