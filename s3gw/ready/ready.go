// Package ready knows whether a gateway can serve, for balancers, for systemd and for
// whoever reads the log.
//
// A gateway can serve while a metadata shard responds to it. That needs a map, which the placement quorum
// gives, and a majority of the shard's hosts. The quorum may be unavailable later: then the last map stays
// in force, and the gateway stays ready.
//
// A Watcher asks one shard every second, and the others if that one does not respond. What a gateway waits
// for is logged with the addresses and with what to do about it.
package ready

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	// lookEvery is the time between two probes. Until the first one succeeds, it is at most firstEvery.
	lookEvery  = time.Second
	firstEvery = 100 * time.Millisecond
	// askTimeout bounds one request of a probe.
	askTimeout = 2 * time.Second
	// patience is how long no shard may respond before the gateway stops being ready. A shard that elects
	// a leader returns sooner.
	patience = 5 * time.Second
	// sayEvery is the time between two log lines about the same thing.
	sayEvery = time.Minute
)

// Config says whom to ask.
type Config struct {
	// Maps returns the newest map, nil while there is none.
	Maps func() *topology.Map
	// Shard reads something from a metadata shard.
	Shard func(context.Context, ashlar.ShardID) error
	// Keys, if set, fails while the gateway waits for its keys. It is called when a shard responds.
	Keys func(context.Context) error
	// Quorum asks the placement quorum. It is asked only while there is no map.
	Quorum func(context.Context) error
	// Placement are the quorum's addresses, for the log.
	Placement []string
	// Barred, if set, reports whether the gateway must not serve although a shard responds. Whoever
	// sets it logs why. First does not wait for it.
	Barred func() bool
	// First, if set, is called once, when the gateway can serve.
	First func()
	Log   *slog.Logger
}

// Watcher checks whether a gateway can serve.
type Watcher struct {
	Config
	ready atomic.Bool

	// Of the goroutine that runs Run:
	responding ashlar.ShardID // that responded last
	good       time.Time      // the last successful probe, or the start
	said       time.Time
	missing    string // the code of the last log line
}

// New returns a Watcher. It is not ready before Run finds that it is.
func New(c Config) *Watcher { return &Watcher{Config: c} }

// Ready reports whether the gateway can serve.
func (w *Watcher) Ready() bool { return w.ready.Load() && !w.barred() }

func (w *Watcher) barred() bool { return w.Barred != nil && w.Barred() }

// Run probes until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	began := time.Now()
	w.good = began
	first := true
	for ctx.Err() == nil {
		err := w.look(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			w.found(first)
			first = false
		case time.Since(w.good) >= patience:
			w.ready.Store(false)
			w.say(err)
		}
		pause := lookEvery
		if first {
			pause = min(firstEvery, (firstEvery+time.Since(began))/10)
		}
		_ = ashlar.Sleep(ctx, ashlar.PollPause(ctx, pause))
	}
}

func (w *Watcher) found(first bool) {
	w.good = time.Now()
	if !w.ready.Swap(true) && !w.barred() {
		w.Log.Info("the gateway serves")
	}
	w.missing = ""
	if first && w.First != nil {
		w.First()
	}
}

// lack is what a gateway waits for.
type lack struct {
	code, what, remedy string
	err                error
}

func (l *lack) Error() string { return l.what }

// say logs what is missing, but repeats the same cause only every sayEvery.
func (w *Watcher) say(err error) {
	var l *lack
	if !errors.As(err, &l) || l.code == w.missing && time.Since(w.said) < sayEvery {
		return
	}
	w.missing, w.said = l.code, time.Now()
	w.Log.Warn("the gateway cannot serve: "+l.what, "code", l.code, "placement", strings.Join(w.Placement, " "), "remedy", l.remedy, "error", l.err)
}

// look returns nil if the gateway can serve, else a *lack.
func (w *Watcher) look(ctx context.Context) error {
	m := w.Maps()
	if m == nil {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		if err := w.Quorum(ctx); err != nil {
			return &lack{"s3gw-no-quorum", "the placement quorum does not respond",
				"start a majority of the placement members; placement in gateway.toml wants their addresses under [rpc] in placement.toml", err}
		}
		m = w.Maps()
	}
	if !m.Formed() {
		hosts := 0
		if m != nil {
			hosts = len(m.Hosts)
		}
		return &lack{"s3gw-not-formed", fmt.Sprintf("the cluster is not formed yet, %d hosts have joined", hosts),
			"start the daemons; ashlar status says what is missing", errors.New("the map has no groups")}
	}
	if w.ask(ctx, w.responding) != nil {
		if err := w.askAll(ctx, len(m.Shards)); err != nil {
			return err
		}
	}
	return w.askKeys(ctx)
}

func (w *Watcher) askKeys(ctx context.Context) error {
	if w.Keys == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if err := w.Keys(ctx); err != nil {
		return &lack{"s3gw-no-keys", "it waits for its keys to be compared or stored", "if this lasts, ashlar status says what is missing", err}
	}
	return nil
}

func (w *Watcher) ask(ctx context.Context, shard ashlar.ShardID) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return w.Shard(ctx, shard)
}

// askAll asks all shards at once and takes the first that responds.
func (w *Watcher) askAll(ctx context.Context, shards int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the requests that still run
	type response struct {
		shard ashlar.ShardID
		err   error
	}
	responses := make(chan response, shards)
	for i := range shards {
		go func() {
			shard := ashlar.ShardID(i)
			responses <- response{shard, w.ask(ctx, shard)}
		}()
	}
	var last error
	for range shards {
		a := <-responses
		if a.err == nil {
			w.responding = a.shard
			return nil
		}
		last = a.err
	}
	return &lack{"s3gw-no-hosts", "no metadata shard responds",
		"see that the hosts run, and that this machine reaches them at the addresses under listen-rpc in daemon.toml", last}
}
