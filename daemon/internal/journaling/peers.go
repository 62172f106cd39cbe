package journaling

// A host of a release without the journal would delete its stripes as orphans. So no journal begins
// while such a host is up. If one appears later, a guard row protects them: a trash entry that names the
// write id of all journal stripes, and is never due. Those releases spare what the trash names.

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/level"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/meta/trash"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const probesMax = 16

// peers is what is known about the releases of the hosts.
type peers struct {
	wake chan struct{} // of capacity 1

	mu      sync.Mutex
	found   releases
	changed chan struct{} // closed when found changes
}

type releases struct {
	// ready says that every host that is up knows the journal, and all that the offline ones do too.
	ready, all bool
	// older and silent each name a host that is up, if there is one.
	older, silent string
}

func (p *peers) get() (releases, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.found, p.changed
}

func (p *peers) set(found releases) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if found != p.found {
		close(p.changed)
		p.found, p.changed = found, make(chan struct{})
	}
}

// awaitPeers returns when a journal may begin. Responses do not wait for that longer than a moment.
func (s *session) awaitPeers(ctx context.Context) error {
	patience := time.After(firstWait)
	for {
		found, changed := s.w.peers.get()
		if found.ready {
			s.l.update(func() {
				// The wait for other hosts is no lag. An attempt that has failed is, so that the status names its cause.
				if s.l.status.State == health.JournalWaiting || s.l.since.IsZero() {
					s.l.since = time.Now()
				}
				s.l.status = health.Journal{State: health.JournalStarting}
			})
			return nil
		}
		if found.older != "" || patience == nil {
			st := health.Journal{State: health.JournalWaiting, Error: found.older + " runs an older release"}
			if found.older == "" {
				st.Error = "the release of a host is not known: no response from " + found.silent
			}
			s.l.SetMode(replica.JournalOff)
			s.l.update(func() { s.l.status = st })
		}
		select {
		case <-changed:
		case <-patience:
			patience = nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// watchPeers follows the feature levels of the hosts until ctx ends.
func (w *Writer) watchPeers(ctx context.Context) {
	levels := &level.Hosts{Dial: w.cfg.Dial}
	for failures := 0; ; {
		mapChanged := w.cfg.MapChanged()
		var again <-chan time.Time
		if m := w.cfg.Maps(); m.Formed() {
			found := w.releases(ctx, m, levels)
			w.peers.set(found)
			if err := w.guard(ctx, m, found); err != nil || found.silent != "" {
				failures++
				pause := callBackoff.Pause(failures)
				if pause == callMax {
					pause = ashlar.PollPause(ctx, pause)
				}
				again = time.After(pause)
			} else {
				failures = 0
			}
		}
		select {
		case <-mapChanged:
		case <-w.peers.wake:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (w *Writer) releases(ctx context.Context, m *topology.Map, levels *level.Hosts) releases {
	of := make([]topology.Level, len(m.Hosts))
	parallel.Each(probesMax, slices.All(m.Hosts), func(i int, h topology.Host) {
		of[i] = topology.CurrentLevel()
		if h.ID != w.cfg.Self {
			of[i] = levels.Of(ctx, &h)
		}
	})
	found := releases{all: true}
	for i, h := range m.Hosts {
		found.all = found.all && of[i] >= topology.Level3
		switch {
		case h.State != topology.HostUp:
		case of[i] == 0:
			found.silent = h.Name
		case of[i] < topology.Level3:
			found.older = h.Name
		}
	}
	found.ready = found.older == "" && found.silent == ""
	return found
}

// guardRow returns the trash row that keeps older releases from freeing the journal.
func guardRow() (meta.Put, error) {
	row, err := trash.Row(trash.Entry{
		Bucket: ashlar.JournalBucket(), Key: "metadata journal", Extents: []ashlar.Extent{{Write: ashlar.JournalWrite}},
	})
	row.Key = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{trash.Kind}, math.MaxInt64), 0)
	return row, err
}

// guard adds that row if an older host meets a journal, and removes it when no such host is left.
func (w *Writer) guard(ctx context.Context, m *topology.Map, found releases) error {
	led := w.led()
	if found.older == "" && (!found.all || len(led) == 0 || led[0].Shard() != 0) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	row, err := guardRow()
	if err != nil {
		return err
	}
	_, err = w.cfg.Store.Get(ctx, 0, row.Key)
	if err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return err
	}
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
	exists, wanted := err == nil, found.older != ""
	switch {
	case exists == wanted:
		return nil
	case exists:
		txn.Deletes = [][]byte{row.Key}
	default: // it is needed only if a journal has begun
		h, err := readHead(ctx, w.cfg.Store.Get, m, 0)
		if err != nil || h == nil && !slices.ContainsFunc(led, (*leader).writes) {
			return err
		}
		txn.Puts = []meta.Put{row}
	}
	return w.cfg.Store.Commit(ctx, 0, txn)
}

// writes reports whether a session has begun.
func (l *leader) writes() (yes bool) {
	l.update(func() { yes = l.claimed })
	return yes
}
