package ageing

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"ashlar"
)

const objectsKept = 18

// objectSizes are used in turn. They give copies, short pieces, pieces of several cells, and two stripes.
var objectSizes = []int{100, 12 * ashlar.KiB, 40 * ashlar.KiB, 340 * ashlar.KiB, 3000, 20 * ashlar.KiB, 70 * ashlar.KiB, 9000, StripeBytes + 10*ashlar.KiB}

// object has been acknowledged. No key is written twice.
type object struct {
	key     string
	content []byte
	doomed  bool // a step has tried to destroy it
}

func (r *run) populate() {
	for i := range objectsKept {
		r.eventually(serveLag, func() error { return r.put(objectSizes[i%len(objectSizes)]) })
	}
}

func (r *run) put(size int) error {
	r.keysMade++
	o := &object{key: fmt.Sprint("k", r.keysMade), content: make([]byte, size)}
	var seed [32]byte
	copy(seed[:], o.key)
	_, _ = rand.NewChaCha8(seed).Read(o.content) // it never fails
	if err := r.Put(o.key, o.content); err != nil {
		r.unwanted = append(r.unwanted, o.key) // it may exist all the same
		return fmt.Errorf("PUT %s fails: %w", o.key, err)
	}
	r.objects = append(r.objects, o)
	return nil
}

// renew writes an object of the same size as o, and then deletes o.
func (r *run) renew(o *object) error {
	if err := r.put(len(o.content)); err != nil {
		return err
	}
	r.discard(o)
	return r.deleteUnwanted()
}

// discard gives an object up. Nobody has to verify its pieces from now on.
func (r *run) discard(o *object) {
	r.objects = slices.DeleteFunc(r.objects, func(other *object) bool { return other == o })
	r.unwanted = append(r.unwanted, o.key)
	for _, d := range r.drives {
		d.locked(func() {
			d.corrupted = slices.DeleteFunc(d.corrupted, func(c corruption) bool { return c.record.Owner.Key == o.key })
		})
	}
}

func (r *run) deleteUnwanted() error {
	for len(r.unwanted) > 0 {
		if err := r.Delete(r.unwanted[0]); err != nil {
			return fmt.Errorf("DELETE %s fails: %w", r.unwanted[0], err)
		}
		r.unwanted = r.unwanted[1:]
	}
	return nil
}

// read gets the objects at the same time, and returns the error of each. Wrong bytes fail the run.
func (r *run) read(objects []*object) []error {
	errs, wrong := make([]error, len(objects)), make([]error, len(objects))
	var wg sync.WaitGroup
	for i, o := range objects {
		wg.Go(func() {
			got, err := r.Get(o.key)
			errs[i] = err
			if !bytes.HasPrefix(o.content, got) || err == nil && len(got) < len(o.content) {
				wrong[i] = fmt.Errorf("GET %s returns wrong bytes", o.key)
			}
		})
	}
	wg.Wait()
	r.must(errors.Join(wrong...))
	return errs
}

// work sends a few requests, which may fail. Only requests show that a drive is slow or read-only.
func (r *run) work() {
	small := slices.DeleteFunc(shuffled(r.rand, r.objects), func(o *object) bool { return len(o.content) > 3*SmallMax })
	r.read(small[:4])
	_ = r.renew(small[0])
}
