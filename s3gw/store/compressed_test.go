package store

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
	"ashlar/s3gw/internal/objectdata/rewrites"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

var encryptionKinds = []*Encryption{nil, {Mode: SSES3}, {Mode: SSEKMS, KeyID: "other"}, {Mode: SSEC, CustomerKey: customer}}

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
	unit := []int{1, sse.PackageBytes, compress.BlockBytes, PartBytesMin}[random.IntN(4)]
	return min(max(random.IntN(limit/unit+1)*unit+random.IntN(3)-1, 0), limit)
}

func customerKeyOf(e *Encryption) []byte {
	if e != nil && e.Mode == SSEC {
		return customer
	}
	return nil
}

func (r *classRig) convert(key, version string, compress bool) (rewrites.Rewritten, error) {
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	if err != nil {
		return rewrites.Rewritten{}, err
	}
	return r.rewrites.Convert(r.ctx, b, key, version, compress, admitAll)
}

func (r *rig) putBytes(t *testing.T, key string, e *Encryption, data []byte) Object {
	t.Helper()
	_, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: key, Encryption: e}, body(data))
	want(t, err, nil)
	return r.unlocked(t, "b", key, "")
}

func (r *rig) unlocked(t *testing.T, bucket, key, version string) Object {
	t.Helper()
	o, err := r.HeadObject(r.ctx, bucket, key, version)
	want(t, err, nil)
	want(t, r.Unlock(r.ctx, &o, customerKeyOf(o.Encryption)), nil)
	return o
}

// streamBytes returns the length of an object's extents without the tags of encryption.
func streamBytes(o *Object) (sum uint64) {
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
	rigs   [2]*classRig
	model  map[place][]byte
	// seen counts the forms that were compared.
	seen map[string]int
}

type place struct{ bucket, key string }

var twinPlaces = []place{{"b", "0"}, {"b", "1"}, {"b", "2"}, {"plain", "0"}}

func (w *twins) each(fn func(*classRig) error) {
	w.t.Helper()
	for _, r := range w.rigs {
		want(w.t, fn(r), nil)
	}
}

func (w *twins) put(at place, e *Encryption) {
	data, sized := texture(w.random, nearEdge(w.random, []int{300, 70_000, 3 * compress.BlockBytes}[w.random.IntN(3)])), w.random.IntN(4) > 0
	w.each(func(r *classRig) error {
		b := body(data)
		if !sized {
			b.n = -1
		}
		_, err := r.PutObject(r.ctx, &PutRequest{Bucket: at.bucket, Key: at.key, Encryption: e}, b)
		return err
	})
	w.model[at] = data
}

// upload may change the setting between the parts.
func (w *twins) upload(key string, e *Encryption) {
	parts := [][]byte{texture(w.random, PartBytesMin+w.random.IntN(2)*999), texture(w.random, nearEdge(w.random, 2*compress.BlockBytes))}
	for i, r := range w.rigs {
		id := r.upload(w.t, key, Upload{Encryption: e, ChecksumAlgorithm: CRC32C})
		for n, data := range parts {
			if i == 1 {
				want(w.t, r.SetCompression(r.ctx, "b", w.random.IntN(4) > 0), nil)
			}
			_, err := r.PutPartWith(r.ctx, "b", key, id, n+1, customerKeyOf(e), body(data))
			want(w.t, err, nil)
		}
		_, listed, _, err := r.ListParts(r.ctx, "b", key, id, 0, 9)
		want(w.t, err, nil)
		var list []CompletePart
		for n, p := range listed {
			if list = append(list, CompletePart{Number: p.Number, ETag: p.ETag}); p.Bytes != uint64(len(parts[n])) {
				w.t.Fatalf("part %d is listed with %d bytes, want %d", p.Number, p.Bytes, len(parts[n]))
			}
		}
		_, err = r.CompleteUpload(r.ctx, "b", key, id, list, nil, Conditions{CustomerKey: customerKeyOf(e)})
		want(w.t, err, nil)
	}
	w.model[place{"b", key}] = slices.Concat(parts...)
}

func (w *twins) copy(from, to place, e *Encryption) {
	w.each(func(r *classRig) error {
		req := &CopyRequest{Put: PutRequest{Bucket: to.bucket, Key: to.key, Encryption: e}, Replace: true}
		req.Source.Bucket, req.Source.Key = from.bucket, from.key
		req.SourceKey = customerKeyOf(r.unlocked(w.t, from.bucket, from.key, "").Encryption)
		_, err := r.CopyObject(r.ctx, req)
		return err
	})
	w.model[to] = w.model[from]
}

// replicate reads and writes as bucket replication does.
func (w *twins) replicate(from, to place) {
	w.each(func(r *classRig) error {
		source := r.unlocked(w.t, from.bucket, from.key, "")
		replica := &Replica{ID: row.NewVersionID(r.clock.Now()), Modified: source.Modified}
		_, err := r.PutObject(r.ctx, &PutRequest{Bucket: to.bucket, Key: to.key, Conditions: Conditions{Replica: replica}},
			body([]byte(r.content(w.t, &source, 0, source.Bytes))))
		return err
	})
	w.model[to] = w.model[from]
}

// convert converts all versions of a key.
func (w *twins) convert(key string, compress bool) {
	r := w.rigs[1]
	page, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Prefix: key, Max: ListMax})
	want(w.t, err, nil)
	for _, v := range page.Objects {
		done, err := r.convert(key, v.Version, compress)
		want(w.t, err, nil)
		w.seen[fmt.Sprint("conversion to compressed ", compress)] += int(done.Versions)
		if again, err := r.convert(key, v.Version, compress); err != nil || again.Bytes > 0 {
			w.t.Fatalf("a second conversion has copied %+v: %v", again, err)
		}
		if v.DeleteMarker || compress {
			continue
		}
		if o := r.head(w.t, key, v.Version); !o.EncryptedBy(SSEC) && streamBytes(&o) != o.Bytes {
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
		want(w.t, w.rigs[1].SetCompression(w.rigs[1].ctx, "b", w.random.IntN(3) > 0), nil)
	case n == 8:
		w.each(func(r *classRig) error {
			_, err := r.DeleteObject(r.ctx, at.bucket, at.key, "", "me", Conditions{})
			return err
		})
		delete(w.model, at)
	default:
		w.put(at, e)
	}
}

// compare checks that r shows an object as the plain store does, and has the content of the model.
func (w *twins) compare(r *rig, at place) {
	data, exists := w.model[at]
	if !exists {
		return
	}
	o := r.unlocked(w.t, at.bucket, at.key, "")
	visible := func(o Object) []any {
		if o.Encryption != nil && masks(o.Encryption.Mode) { // the ETag depends on the data key
			o.ETag = string(o.Encryption.Mode)
		}
		return []any{o.ETag, o.Bytes, o.PartBytes, o.PartSums, o.Checksum, o.StorageClass}
	}
	if got, plain := visible(o), visible(w.rigs[0].unlocked(w.t, at.bucket, at.key, "")); !reflect.DeepEqual(got, plain) {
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
		rc, err := r.OpenObject(r.ctx, &o, uint64(span[0]), uint64(span[1]-span[0]))
		want(w.t, err, nil)
		var src io.Reader = rc
		if w.random.IntN(2) == 0 {
			src = iotest.HalfReader(rc) // which hides WriteTo
		}
		got := bytes.NewBuffer(make([]byte, 0, span[1]-span[0]+bytes.MinRead))
		if _, err := io.Copy(got, src); err != nil || !bytes.Equal(got.Bytes(), data[span[0]:span[1]]) {
			w.t.Fatalf("bytes %v of %v, which has %d: read %d: %v", span, at, len(data), got.Len(), err)
		}
		want(w.t, rc.Close(), nil)
	}
}

// checkTransition checks that the rule of bucket "b" has moved an object's extents.
func (w *twins) checkTransition(at place) {
	if at.bucket != "b" || len(w.model[at]) == 0 {
		return
	}
	o := w.rigs[1].head(w.t, at.key, "")
	if o.StorageClass != "WARM" || slices.ContainsFunc(o.Extents, func(x ashlar.Extent) bool { return x.Bytes > 0 && x.Table != 1 }) {
		w.t.Errorf("%v has class %q and extents %+v", at, o.StorageClass, o.Extents)
	}
	if streamBytes(&o) != o.Bytes {
		w.seen[fmt.Sprint("transition, encrypted ", o.Encryption != nil)]++
	}
}

// compareUsage checks that the counters count logical bytes, and that the saving is that of the extents.
func (w *twins) compareUsage(r *rig) {
	plain, err := w.rigs[0].BucketUsage(r.ctx, "b")
	want(w.t, err, nil)
	page, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Max: ListMax})
	want(w.t, err, nil)
	for _, v := range page.Objects {
		if !v.DeleteMarker {
			o := r.unlocked(w.t, "b", v.Key, v.Version)
			plain.SavedBytes += int64(o.Bytes) - int64(streamBytes(&o))
		}
	}
	if got, err := r.BucketUsage(r.ctx, "b"); err != nil || got != plain {
		w.t.Fatalf("the usage is %+v, want %+v: %v", got, plain, err)
	}
	r.audit(w.t)
}

func TestCompressedObjectsEqualPlainOnes(t *testing.T) {
	const allSeeds = 8
	seen, seeds := map[string]int{}, racetest.Scaled(integrationtest.Scaled(t, allSeeds, 1), 1)
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &twins{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), model: map[place][]byte{}, seen: seen}
			w.rigs = [2]*classRig{newClassRig(t), newClassRig(t)}
			r, versioned := w.rigs[1], seed >= 4
			w.each(func(r *classRig) error { return r.CreateBucket(r.ctx, "me", "plain", "") })
			for _, bucket := range []string{"b", "plain"} {
				if versioned {
					w.each(func(r *classRig) error { return r.SetVersioning(r.ctx, bucket, VersioningEnabled) })
				}
			}
			want(t, r.SetCompression(r.ctx, "b", true), nil)
			recovered := r.branch(t)
			recovered.keys = r.keys
			for n := range 24 {
				at := twinPlaces[w.random.IntN(len(twinPlaces))]
				if n == 18 {
					at.bucket = "b"
					w.upload(at.key, encryptionKinds[seed%len(encryptionKinds)])
				} else {
					w.step(at, versioned)
				}
				r.emptyTrash(t)
				w.compare(r.rig, at)
				w.compareUsage(r.rig)
			}
			r.resealAll(t, true)
			r.split(t, seed%4)
			w.compareUsage(r.rig)
			w.each(func(r *classRig) error {
				r.rule(t, lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: 1}}})
				r.pass(t, 3)
				_, err := r.work(t, (*Rewriter).Transitions)
				return err
			})
			r.emptyTrash(t)
			recovered.adopt(t, r.rig, w.random)
			for _, at := range twinPlaces {
				w.compare(r.rig, at)
				w.compare(recovered, at)
				w.checkTransition(at)
			}
			w.compareUsage(r.rig)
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
		r := encrypted(t)
		want(t, r.SetCompression(r.ctx, "b", true), nil)
		o := r.putBytes(t, "k", e, data)
		var read, requests uint64
		r.stripes.beforeRead = func(req wire.ReadRequest) error { read, requests = read+req.Length, requests+1; return nil }
		for _, off := range []int{0, 5000, 4*ashlar.MiB - 2000, len(data) - 4096} {
			read, requests = 0, 0
			if r.content(t, &o, uint64(off), 4096) != string(data[off:off+4096]) || read > ashlar.MiB || requests > 2 || streamBytes(&o) >= o.Bytes {
				t.Errorf("4 KiB at %d of %d stored bytes: %d bytes in %d requests", off, streamBytes(&o), read, requests)
			}
		}
	}
}

// Only rows with compressed blocks need the new format.
func TestFormatFollowsTheContent(t *testing.T) {
	r, random := newClassRig(t), rand.New(rand.NewPCG(1, 0))
	formats := func(wanted map[byte]uint32) {
		t.Helper()
		got := map[byte]uint32{}
		for shard := range ashlar.ShardID(testShards) {
			for _, rw := range r.rows(t, shard) {
				if m := map[byte]row.Message{row.KindObject: &row.Object{}, row.KindManifest: &row.Manifest{}, row.KindPart: &row.Part{}}[rw.Key[0]]; m != nil {
					want(t, row.Decode(rw.Key, rw.Value, m), nil)
					got[rw.Key[0]] = m.GetFormat()
				}
			}
		}
		if r.audit(t); !reflect.DeepEqual(got, wanted) {
			t.Errorf("the formats are %v, want %v", got, wanted)
		}
	}
	r.putBytes(t, "k", nil, logLines(random, 9999))
	if _, err := r.convert("k", "", true); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a conversion in a bucket that older releases may open: %v", err)
	}
	want(t, r.SetCompression(r.ctx, "b", true), nil)
	data := noise(random, 3*compress.BlockBytes)
	if o := r.putBytes(t, "k", nil, data); !bytes.Equal(r.stripes.live[o.Extents[0].Write].data, data) {
		t.Error("what does not shrink is not stored as it is")
	}
	formats(map[byte]uint32{row.KindObject: row.Format})
	id := r.upload(t, "k", Upload{})
	r.part(t, "k", id, 1, string(logLines(random, 9999)), nil)
	formats(map[byte]uint32{row.KindObject: row.Format, row.KindPart: row.FormatCompressed})
	_, err := r.complete(id, "k", 1)
	want(t, err, nil)
	formats(map[byte]uint32{row.KindObject: row.FormatCompressed})

	part := logLines(random, 999)
	b, err := r.catalog.Lookup(r.ctx, "b")
	want(t, err, nil)
	var parted content.Content
	for n := range uint32(row.InlineExtentsMax + 1) {
		x, err := content.Write(r.ctx, r, wire.WriteRequest{Bucket: b.ID, Key: "k", Part: n + 1, Bytes: -1}, bytes.NewReader(part), content.Encoding{})
		want(t, err, nil)
		parted.Append(n+1, x)
	}
	m := &row.Object{Bytes: parted.Bytes(), EtagMd5: bigSum[:], EtagParts: uint32(len(parted.Extents))}
	want(t, r.txns.Mutate(r.ctx, b, "k", func(ch *keytxn.Change) error { return ch.Put(r.ctx, m, parted) }), nil)
	for _, format := range []uint32{row.FormatCompressed, row.Format} {
		_, err := r.convert("k", "", format == row.FormatCompressed)
		want(t, err, nil)
		r.emptyTrash(t)
		formats(map[byte]uint32{row.KindObject: format, row.KindManifest: format})
		if r.read(t, "b", "k") != string(bytes.Repeat(part, row.InlineExtentsMax+1)) {
			t.Errorf("format %d has other content", format)
		}
	}
}

func TestDownloadOutlastsAConversion(t *testing.T) {
	data := logLines(rand.New(rand.NewPCG(1, 0)), 6*ashlar.MiB) // more than the decoder reads ahead
	for n := range racetest.Scaled(4, 1) {
		r, compressed := newClassRig(t), n%2 == 0
		want(t, r.SetCompression(r.ctx, "b", true), nil)
		want(t, r.SetCompression(r.ctx, "b", compressed), nil)
		o := r.putBytes(t, "k", encryptionKinds[n/2], data)
		rc, err := r.OpenObject(r.ctx, &o, 7, o.Bytes-7)
		want(t, err, nil)
		var got bytes.Buffer
		_, err = io.CopyN(&got, rc, 1000)
		want(t, err, nil)
		if done, err := r.convert("k", "", !compressed); err != nil || done.Versions != 1 {
			t.Fatalf("converted %+v: %v", done, err)
		}
		r.emptyTrash(t)
		if _, err = io.Copy(&got, rc); err != nil || !bytes.Equal(got.Bytes(), data[7:]) {
			t.Errorf("case %d: read %d bytes: %v", n, got.Len(), err)
		}
	}
}

func TestConversionKeepsTheOriginalUnlessItSucceeds(t *testing.T) {
	text := logLines(rand.New(rand.NewPCG(1, 0)), compress.BlockBytes+9999)
	for name, disturb := range map[string]func(*classRig){
		"a damaged index": func(r *classRig) {
			want(t, r.SetCompression(r.ctx, "b", false), nil)
			r.putBytes(t, "k", nil, text) // the tag of encryption would show the damage
			r.written = func(x *memExtent) { x.data[len(x.data)-8]++ }
		},
		"a damaged copy": func(r *classRig) { r.written = func(x *memExtent) { x.data[len(x.data)/2]++ } },
		"a new version":  func(r *classRig) { r.written = func(*memExtent) { r.putBytes(t, "k", nil, text) } },
		"a missing key":  func(r *classRig) { r.keys = nil },
		"a full shard": func(r *classRig) {
			r.meta.onCommit(func(context.Context, ashlar.ShardID, *meta.Txn, func() error) error {
				return ashlar.E("test", "", ashlar.Full, nil)
			})
		},
	} {
		r := newClassRig(t)
		keys := r.keys
		r.putBytes(t, "k", &Encryption{Mode: SSES3}, text)
		want(t, r.SetCompression(r.ctx, "b", true), nil)
		disturb(r)
		if done, err := r.convert("k", "", true); err == nil || done.Versions > 0 {
			t.Errorf("%s: converted %+v: %v", name, done, err)
		}
		r.meta.onCommit(nil)
		r.keys = keys
		r.audit(t)
		if r.emptyTrash(t); r.read(t, "b", "k") != string(text) {
			t.Errorf("%s: the content has changed", name)
		}
	}
}

func TestDamagedBlockIsCorrupt(t *testing.T) {
	r := encrypted(t)
	want(t, r.SetCompression(r.ctx, "b", true), nil)
	for _, e := range encryptionKinds[:2] {
		o := r.putBytes(t, "k", e, logLines(rand.New(rand.NewPCG(1, 0)), 2*compress.BlockBytes))
		r.stripes.live[o.Extents[0].Write].data[100]++
		rc, err := r.OpenObject(r.ctx, &o, 0, o.Bytes)
		want(t, err, nil)
		if n, err := io.Copy(io.Discard, rc); n > 0 || !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("read %d bytes: %v", n, err)
		}
	}
}

func TestCompressedWriteOfABadBodyLeavesNothing(t *testing.T) {
	r := newRig(t)
	want(t, r.SetCompression(r.ctx, "b", true), nil)
	random := rand.New(rand.NewPCG(1, 0))
	for _, data := range [][]byte{nil, logLines(random, 999), noise(random, 9*compress.BlockBytes)} {
		for name, spoil := range map[string]func(*testBody){
			"short": func(b *testBody) { b.n++ }, "a wrong digest": func(b *testBody) { b.failure = ErrBadDigest },
			"long": func(b *testBody) { b.r = io.MultiReader(b.r, bytes.NewReader([]byte{1})) },
		} {
			b := body(data)
			spoil(b)
			if _, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k"}, b); err == nil || b.failure != nil && !errors.Is(err, b.failure) {
				t.Errorf("%s, %d bytes: %v", name, len(data), err)
			}
		}
	}
	if r.audit(t); len(r.stripes.writes()) > 0 {
		t.Error("extents are left")
	}
}
