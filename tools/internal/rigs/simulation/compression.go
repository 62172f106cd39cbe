package simulation

// Compression: the bucket's setting is switched on and off, and plans convert what is stored. The model
// knows only contents and stripes, so every other property holds unchanged.

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

const (
	// compressionStream is the random stream that nothing else draws from.
	compressionStream = 0x7a737464
	// From shrinksFrom bytes on, a content of randomContent must take less space when it is compressed.
	shrinksFrom = 2 * ashlar.KiB
)

// uncompressedSeeds are fixed seeds above olderSeeds, which were chosen for their schedules without compression.
var uncompressedSeeds = []uint64{144, 152, 174, 296, 1361, 2438}

// Compression is what a seed decides about it.
type Compression struct {
	// Switched: events change the setting, and a third of the contents cannot be compressed. AtFirst is the
	// setting before them.
	Switched, AtFirst bool
}

func addCompression(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, compressionStream))
	if s.Seed <= olderSeeds || slices.Contains(uncompressedSeeds, s.Seed) || r.IntN(3) > 0 {
		return
	}
	s.Shape.Compression = Compression{Switched: true, AtFirst: r.IntN(3) > 0}
	for range 1 + r.IntN(3) {
		e := Event{Kind: oneOf[Kind](r, "compression", "compression-plan", "compression-plan"), After: randomSpan(r) % reportLag, For: randomSpan(r),
			Count: 1, Pick: r.Uint64(), Requests: oneOf(r, 0, 4, 8)}
		s.insert(r.IntN(len(s.Events)+1), e)
	}
}

// isNoise tells from its first byte whether someContent has made a content incompressible.
func isNoise(first byte) bool { return first%3 == 0 }

// someContent returns the body of a PUT.
func (w *world) someContent(r *rand.Rand) []byte {
	content := randomContent(r, oneOf(r, 1+r.IntN(smallMax), 1+r.IntN(smallMax), stripeBytes, 1+r.IntN(3*stripeBytes), 1+r.IntN(3*stripeBytes)))
	if w.shape.Compression.Switched && isNoise(content[0]) {
		for i := 1; i < len(content); i++ {
			content[i] = byte(r.Uint32())
		}
	}
	return content
}

// setCompression does what "ashlar bucket compression" does.
func (w *world) setCompression(on bool) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	s := store.New(w.rows, nil, w.operator.Map, store.Options{Log: w.log, RecordFormats: w.operator.RecordFormats})
	defer s.Close()
	w.compresses = on
	return s.SetCompression(ctx, bucket, on)
}

func (w *world) switchCompression(choice) string {
	err := w.watch(w.setCompression(!w.compresses))
	return fmt.Sprintf("on becomes %t: %t", w.compresses, err == nil)
}

// convert switches the setting, and soon applies the plan. An earlier one may still run the other way.
func (w *world) convert(c choice) string {
	targets := w.switchCompression(c)
	w.rewriteSoon(c)
	return targets
}

// savedBytes returns by how much an object is longer than its extents, apart from what encryption adds.
func savedBytes(o store.Object) int64 {
	saved := int64(o.Bytes)
	for _, x := range o.Extents {
		if o.Encryption != nil {
			x.Bytes = sse.PlainBytes(x.Bytes)
		}
		saved -= int64(x.Bytes)
	}
	return saved
}

// countConversion counts the switch of a row to a copy of another length. The caller holds mu.
func (w *world) countConversion(original, made ashlar.Extent) {
	if made.Bytes < original.Bytes {
		w.count(pathCompressing, nil)
	} else if made.Bytes > original.Bytes {
		w.count(pathDecompressing, nil)
	}
}

// finishCompression repeats the last setting, which a restore or a failure may have undone.
func (w *world) finishCompression() {
	if w.shape.Compression.Switched {
		last := w.compresses
		// Switching it on first records the format again, as the survey of a real gateway would.
		w.insist(Recovery, "switching compression on", func() error { return w.setCompression(true) })
		w.insist(Recovery, "setting the compression", func() error { return w.setCompression(last) })
		w.pass(2 * time.Second)
	}
}

// unconverted says why a version is not stored as the setting demands, once no plan is left.
func (w *world) unconverted(o store.Object) error {
	switch saved := savedBytes(o); {
	case !w.shape.Compression.Switched:
	case saved < 0 || saved > 0 && !w.compresses:
		return fmt.Errorf("%s saves %d bytes (compression: %t)", o.Key, saved, w.compresses)
	case saved == 0 && w.compresses && o.Bytes >= shrinksFrom:
		ctx, cancel := w.requestContext()
		defer cancel()
		r, err := w.s3.OpenObject(ctx, &o, 0, 1)
		if err != nil {
			return err
		}
		defer r.Close()
		var first [1]byte
		if _, err := io.ReadFull(r, first[:]); err != nil {
			return err
		}
		if !isNoise(first[0]) {
			return fmt.Errorf("%s has %d bytes that are mostly zeros, and is not compressed", o.Key, o.Bytes)
		}
		w.reached(pathIncompressible)
	}
	return nil
}

// checkSavedBytes checks the counter in a run without a rewrite, whose versions stay as they were written.
func (w *world) checkSavedBytes() {
	if !w.shape.Compression.Switched {
		return
	}
	w.insist(Recovery, "counting what compression saves", func() error {
		_, err := w.checkVersions(func(store.Object, bool) error { return nil })
		return err
	})
}

// miscounted compares the bucket's counter with what its versions save. A recovery may leave counters off.
func (w *world) miscounted(saved int64) error {
	w.mu.Lock()
	exact := w.shape.Compression.Switched && w.model.recoveries == 0
	w.mu.Unlock()
	if !exact {
		return nil
	}
	ctx, cancel := w.requestContext()
	defer cancel()
	u, err := w.s3.BucketUsage(ctx, bucket)
	if err == nil && u.SavedBytes != saved {
		err = fmt.Errorf("the versions save %d bytes, and the counter says %d", saved, u.SavedBytes)
	}
	return err
}
