package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// attemptsMax bounds the hosts that one request tries.
	attemptsMax = 3
	// replayMax is how much of a body is read before it is sent.
	replayMax = wire.BriefBytesMax
)

// Stripes is the wire.Stripes that gateways use: it finds a coordinator for
// each call. That is a host of the home group of the object or part, in the
// order of the group, those of the caller's zone first: such a host holds a
// piece of what it is asked for. A host that is not available is passed over
// for the next, as long as all that it took of the body was kept (replay.go).
type Stripes struct {
	maps func() *topology.Map
	dial func(ashlar.HostID) (wire.Stripes, error)
	zone string
	lags func(ashlar.HostID) bool
	kept *buffer.Share // for bodies that may have to be sent again

	direct Reader // nil: all reads go through coordinators
	hosts  *Hosts // that direct asks; may be nil
	writer Writer // nil: all writes go through coordinators
}

var _ wire.Stripes = (*Stripes)(nil)

// NewStripes returns a router. Maps returns the newest map seen, nil if there
// is none. Dial returns a host as a coordinator (Hosts.Stripes) and must not
// block. If zone is empty, that of the hosts given to ReadWith is used.
func NewStripes(maps func() *topology.Map, dial func(ashlar.HostID) (wire.Stripes, error), zone string) *Stripes {
	pool := buffer.NewPool()
	s := &Stripes{maps: maps, dial: dial, zone: zone, lags: func(ashlar.HostID) bool { return false }, kept: pool.Share(keptBudgetBytes)}
	runtime.AddCleanup(s.kept, (*buffer.Pool).Close, pool) // its memory is outside the heap
	return s
}

// Avoid makes hosts for which lags holds the last to be tried.
func (s *Stripes) Avoid(lags func(ashlar.HostID) bool) *Stripes {
	s.lags = lags
	return s
}

// homes returns the map and the hosts to try, best first.
func (s *Stripes) homes(op string, bucket ashlar.BucketID, key string, e ashlar.Extent) (*topology.Map, []ashlar.HostID, error) {
	m := s.maps()
	if !m.Formed() {
		return nil, nil, ashlar.E(op, "", ashlar.Unavailable, errors.New("the cluster is not formed yet"))
	}
	first := e.Stripe(bucket, key, 0)
	id, g := m.Group(first.ID)
	zone := cmp.Or(s.zone, s.hosts.Zone())
	var near, far []ashlar.HostID
	for position, n := range g.Disks {
		if int(n) >= len(m.Disks) {
			continue
		}
		h := m.Host(m.Disks[n].Host)
		if h == nil || h.State != topology.HostUp || slices.Contains(near, h.ID) || slices.Contains(far, h.ID) {
			continue
		}
		// A host without one of the stored copies would only add a hop on the way to another zone.
		lacksCopy := first.Code.K == 1 && position >= first.Code.Pieces()
		if h.Zone == zone && !lacksCopy {
			near = append(near, h.ID)
		} else {
			far = append(far, h.ID)
		}
	}
	nearMax := min(len(near), attemptsMax-1) // the last attempt is left for another zone
	all := slices.Concat(near[:nearMax], far, near[nearMax:])
	slices.SortStableFunc(all, func(a, b ashlar.HostID) int { return late(s.lags(a)) - late(s.lags(b)) })
	for i := 0; len(near)+len(far) == 0 && i < len(m.Hosts); i++ { // the pieces may be on handoff disks
		if h := &m.Hosts[(int(id)+i)%len(m.Hosts)]; h.State == topology.HostUp {
			all = append(all, h.ID)
		}
	}
	if len(all) == 0 {
		return nil, nil, ashlar.E(op, "", ashlar.Unavailable, errors.New("no host is up"))
	}
	return m, all[:min(len(all), attemptsMax)], nil
}

// try calls f with one host after another until one is available.
func (s *Stripes) try(ctx context.Context, kind wire.StepKind, hosts []ashlar.HostID, again func(error) bool, f func(wire.Stripes) error) error {
	var err error
	for i, id := range hosts {
		var host wire.Stripes
		if host, err = s.dial(id); err == nil {
			tell := wire.RecorderOf(ctx).Begin(wire.Step{Kind: kind, Host: id})
			err = f(host)
			tell.End(err)
		}
		if kind := ashlar.KindOf(err); err == nil || kind != ashlar.Unavailable && kind != ashlar.Busy {
			return err
		}
		if ctx.Err() != nil || i+1 < len(hosts) && !again(err) {
			return err
		}
	}
	return err
}

func late(lags bool) int {
	if lags {
		return 1
	}
	return 0
}

func always(error) bool { return true }

// WriteStripes implements wire.Stripes.
func (s *Stripes) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	if s.writer != nil {
		if ext, accepted, err := s.writer.TryWrite(ctx, req, body); accepted {
			return ext, err
		}
	}
	var ext ashlar.Extent
	m, hosts, err := s.homes("client: write", req.Bucket, req.Key, s.expect(req))
	if err != nil {
		return ext, err
	}
	req.Epoch = m.Epoch
	// The beginning is read before anything is asked of a host: whoever sends a body
	// a byte at a time costs the hosts nothing, and another host can be given it too.
	begin := beginnings.Get().(*[replayMax + 1]byte)
	defer beginnings.Put(begin)
	want, short := replayMax, req.Bytes >= 0 && req.Bytes <= replayMax
	if short {
		want = int(req.Bytes) + 1 // one byte more than announced, to see the body's end and its verdict
	}
	began := time.Now()
	n, end := fill(begin[:want], body)
	req.Pace.Slow = !short && time.Since(began) > time.Second
	if end != nil && end != io.EOF {
		return ext, end
	}
	if short {
		end = io.EOF
	}
	from := &replay{begin: begin[:n], rest: body, end: end}
	if req.Bytes <= keptBytesMax && len(hosts) > 1 {
		from.memory = s.kept
	}
	defer from.release()
	err = s.try(ctx, wire.StepBody, hosts, from.again, func(host wire.Stripes) (err error) {
		ext, err = host.WriteStripes(ctx, req, from.reader())
		return err
	})
	return ext, err
}

// expect returns enough of the extent that a write will probably get to find its home group.
func (s *Stripes) expect(req wire.WriteRequest) ashlar.Extent {
	e := ashlar.Extent{Part: req.Part}
	if m := s.maps(); m.Formed() {
		class, _ := m.Class(req.Class)
		e.Bytes, e.SmallMax, e.StripeBytes = uint64(req.Bytes), uint32(req.WithTags(uint64(class.SmallMax))), class.StripeBytes
		e.Table = class.TableFor(e)
	}
	return e
}

// beginnings recycles the memory for what is read first of a body.
var beginnings = sync.Pool{New: func() any { return new([replayMax + 1]byte) }}

// fill reads until dst is full or the body ends, and returns the body's own
// error. (io.ReadFull has one error for a body that is short and one that says
// so itself.)
func fill(dst []byte, body io.Reader) (n int, err error) {
	for empty := 0; n < len(dst) && err == nil; empty++ {
		var got int
		if got, err = body.Read(dst[n:]); got > 0 {
			empty = 0
		}
		if n += got; empty == emptyReadsMax {
			err = io.ErrNoProgress
		}
	}
	return n, err
}

// emptyReadsMax is how often a body may return nothing without an error.
const emptyReadsMax = 100

// DeleteStripes implements wire.Stripes.
func (s *Stripes) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	if len(extents) == 0 {
		return nil
	}
	_, hosts, err := s.homes("client: delete", bucket, key, extents[0])
	if err != nil {
		return err
	}
	return s.try(ctx, wire.StepDelete, hosts, always, func(host wire.Stripes) error {
		return host.DeleteStripes(ctx, bucket, key, extents)
	})
}
