//go:build integration

package snapshots

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/tools/internal/rigs/clustertest"
)

// object is the state of an object key after a write.
type object struct {
	key     string
	size    int // grows with each overwrite, which tells the writes apart on the devices
	deleted bool
	written time.Time // when that was acknowledged
}

func (o object) content() []byte { return clustertest.Content(*seed, o.key, o.size, o.size) }

// model is what the cluster has acknowledged.
type model struct {
	sync.Mutex
	objects      map[string]object
	acknowledged int // PUTs and DELETEs
}

func (m *model) acknowledge(o object) {
	m.Lock()
	defer m.Unlock()
	o.written = time.Now()
	m.objects[o.key] = o
	m.acknowledged++
}

// all returns the objects by key, also the deleted ones.
func (m *model) all() []object {
	m.Lock()
	defer m.Unlock()
	return slices.SortedFunc(maps.Values(m.objects), func(a, b object) int { return strings.Compare(a.key, b.key) })
}

// stored returns the objects that have pieces.
func (m *model) stored() []object {
	return slices.DeleteFunc(m.all(), func(o object) bool { return o.deleted || o.size == 0 })
}

// send makes one attempt to write or delete an object.
func (r *run) send(ctx context.Context, s *server, o object) (err error) {
	ctx, cancel := context.WithTimeout(ctx, clustertest.RequestBound)
	defer cancel()
	if o.deleted {
		_, err = s.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.key})
	} else {
		err = clustertest.Put(ctx, s.s3, clustertest.Object{Key: o.key, Body: o.content()})
	}
	if err == nil {
		r.model.acknowledge(o)
	}
	return err
}

// drawWrites returns new objects of about so many bytes, and overwrites and deletes of earlier ones.
// Objects are empty, stored as copies, or erasure-coded in one or two stripes.
func (r *run) drawWrites(prefix string, bytes int) (writes []object) {
	for _, o := range r.model.all() {
		switch draw := r.random.IntN(8); {
		case o.deleted, strings.HasPrefix(o.key, eagerPrefix):
		case draw == 0:
			writes = append(writes, object{key: o.key, size: o.size, deleted: true})
		case draw == 1:
			writes = append(writes, object{key: o.key, size: o.size + 1000})
		}
	}
	writes = append(writes, object{key: prefix + "/empty"})
	for i := 0; bytes > 0; i++ {
		small, large := 1+r.random.IntN(smallMax), smallMax+1+r.random.IntN(2*stripeBytes-smallMax)
		writes = append(writes, object{key: fmt.Sprint(prefix, "/small", i), size: small}, object{key: fmt.Sprint(prefix, "/large", i), size: large})
		bytes -= small + large
	}
	r.random.Shuffle(len(writes), func(i, j int) { writes[i], writes[j] = writes[j], writes[i] })
	return writes
}

// write repeats each write until it is acknowledged, so that none has an unknown outcome.
func (r *run) write(writes []object) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), stepBound)
	defer cancel()
	for i, o := range writes {
		for attempt := i; ; attempt++ {
			err := r.send(ctx, r.servers[attempt%len(r.servers)], o)
			if err == nil {
				break
			}
			r.notef("write of %s: %v", o.key, err)
			if ashlar.Sleep(ctx, pollEvery) != nil {
				return fmt.Errorf("the write of %s is not acknowledged within %v: %w", o.key, stepBound, err)
			}
		}
	}
	return nil
}

const eagerPrefix = "eager/"

// writeEagerly is a client that does not wait for the operator. What the cluster acknowledges while
// a part is old counts like any other write. A key whose write failed is not used again.
func (r *run) writeEagerly() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ashlar.Sleep(ctx, time.Second) == nil; i++ {
			o := object{key: fmt.Sprint(eagerPrefix, i), size: 1000 + i%2*smallMax}
			attempt, done := context.WithTimeout(ctx, 3*time.Second)
			if r.send(attempt, r.servers[i%len(r.servers)], o) == nil {
				r.notef("%s is acknowledged", o.key)
			}
			done()
		}
	})
	return func() { cancel(); wg.Wait() }
}

// reading is the result of reading objects back.
type reading struct {
	// wrong has the keys for which the cluster returned something else than it had acknowledged.
	wrong map[string]string
	// failed is the first request that got an error. It ends the reading, because each may take long.
	failed error
}

func (r *run) read(objects []object) reading {
	result := reading{wrong: map[string]string{}}
	r.readings++
	for i, o := range objects {
		s := r.servers[(i+r.readings)%len(r.servers)]
		ctx, cancel := context.WithTimeout(r.t.Context(), 15*time.Second)
		got, err := clustertest.Get(ctx, s.s3, o.key, "")
		cancel()
		switch absent := clustertest.HTTPStatus(err) == http.StatusNotFound; {
		case absent && o.deleted:
		case absent:
			result.wrong[o.key] = "404"
		case err != nil:
			result.failed = fmt.Errorf("GET %s on %s: %w", o.key, s.name, err)
			return result
		case o.deleted:
			result.wrong[o.key] = "back after its delete"
		case !bytes.Equal(got, o.content()):
			result.wrong[o.key] = fmt.Sprintf("%d other bytes instead of its %d", len(got), o.size)
		}
	}
	return result
}

// checkObjects reads and lists all objects. Requests may fail for a while, but none may be wrong.
func (r *run) checkObjects(when string) {
	r.notef("reading all objects %s", when)
	objects, want := r.model.all(), map[string]int{}
	for _, o := range objects {
		if !o.deleted {
			want[o.key] = o.size
		}
	}
	r.await(when, time.Second, func() error {
		result := r.read(objects)
		if len(result.wrong) > 0 {
			r.failf("%s, %d of %d objects are wrong: %v", when, len(result.wrong), len(objects), result.wrong)
		}
		if result.failed != nil {
			return result.failed
		}
		listed, err := r.list()
		maps.DeleteFunc(listed, func(key string, _ int) bool {
			_, acknowledged := want[key]
			return !acknowledged && strings.HasPrefix(key, eagerPrefix)
		})
		if err == nil && !maps.Equal(listed, want) {
			r.failf("%s, the listing is %v, want %v", when, listed, want)
		}
		return err
	})
}

// list returns the sizes of the objects by key. They fit on one page.
func (r *run) list() (map[string]int, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), clustertest.RequestBound)
	defer cancel()
	page, err := r.chosen[0].s3.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: aws.String(clustertest.BucketName)})
	if err != nil {
		return nil, err
	}
	sizes := map[string]int{}
	for _, o := range page.Contents {
		sizes[*o.Key] = int(*o.Size)
	}
	return sizes, nil
}
