package s3gw

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/fairshare"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/https/tlsgather"
	"ashlar/s3gw/internal/reports/accesslog"
	ring "ashlar/s3gw/keyring"
	"ashlar/s3gw/ready"
	"ashlar/systemd/notify"
)

// ReadyPath is where balancers ask whether to send requests here. No bucket can be named
// like its first part.
const ReadyPath = "/-/ready"

// NotReadyHeader has the value NotReadyKeyring if a gateway is not ready because it lacks an
// encryption key of the cluster.
const (
	NotReadyHeader  = "X-Ashlar-Not-Ready"
	NotReadyKeyring = "keyring"
)

// MinIO's health paths say that its process runs, ready or not, and that its cluster has the disks
// for writes and for reads.
const (
	minioLive     = "/minio/health/live"
	minioWritable = "/minio/health/cluster"
	minioReadable = "/minio/health/cluster/read"
)

// asksIfReady reports whether a request is a load balancer's health check. That is a request for
// ReadyPath, or one that balancers send by default and that S3 does not have: HEAD / or OPTIONS / without
// credentials and without an origin. Under the host name of a bucket, these paths belong to the bucket.
func (s *Server) asksIfReady(r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		return false
	}
	switch r.URL.EscapedPath() {
	case ReadyPath:
	case minioLive, "/minio/health/ready", minioWritable, minioReadable:
		// With a query MinIO says whether a server may be taken down, which a gateway cannot know.
		if !s.minio || r.URL.RawQuery != "" && r.URL.RawQuery != "maintenance=false" || r.Header.Get("Authorization") != "" {
			return false
		}
	case "/", "*":
		if r.Method == http.MethodGet || r.URL.RawQuery != "" || r.Header.Get("Authorization") != "" || r.Header.Get("Origin") != "" {
			return false
		}
	default:
		return false
	}
	if _, virtual := s.bucketOfHost(r); virtual {
		return false
	}
	_, website := (&call{s: s, r: r}).websiteOfHost()
	return !website
}

// sayIfReady responds with 200 or 503 and names no details: anybody may ask.
func (s *Server) sayIfReady(w http.ResponseWriter, r *http.Request) {
	status, text := http.StatusOK, "ready\n"
	if r.URL.Path == minioLive {
		text = "live\n"
	} else if s.stopping.Load() || !s.ready() || s.lacksDisks(r.URL.Path) {
		status, text = http.StatusServiceUnavailable, "not ready\n"
		if s.keyring != nil && s.keyring.Mismatched() {
			w.Header().Set(NotReadyHeader, NotReadyKeyring)
		}
	}
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // a client that left is seen by the server
}

// delayUntilStarted delays the requests with which scripts wait for MinIO: its health paths, and the
// list of buckets. When MinIO responds to them, the buckets of its start exist.
func (s *Server) delayUntilStarted(r *http.Request) {
	if s.minio && s.awaitBuckets != nil && (r.URL.Path == "/" || strings.HasPrefix(r.URL.Path, "/minio/health/")) {
		s.awaitBuckets(r.Context())
	}
}

// lacksDisks reports whether too few data disks are online for what a health path asks about.
func (s *Server) lacksDisks(path string) bool {
	if s.maps == nil || path != minioWritable && path != minioReadable {
		return false
	}
	reads, writes := s.disks.Suffice(s.maps())
	return !reads || path == minioWritable && !writes
}

// Serve serves on all listeners until ctx ends. Then it reports that it is not ready, continues for
// Limits.ShutdownDelay, lets running requests finish for Limits.ShutdownGrace, and closes. It owns the
// listeners; Limits.Connections holds for all together. It returns nil after a clean end.
func (s *Server) Serve(ctx context.Context, listeners ...Door) error {
	const op = "s3gw: serve"
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	srv := &http.Server{
		Handler:           s.Handler(),
		ReadHeaderTimeout: s.limits.HeaderTimeout,
		IdleTimeout:       s.limits.IdleTimeout,
		WriteTimeout:      s.limits.WriteStall, // per request; extended while a response flows
		MaxHeaderBytes:    4 * s.limits.HeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		Protocols:         &protocols,
		ConnContext:       connContext,

		DisableGeneralOptionsHandler: true, // that handler would respond to OPTIONS * with 200, ready or not
	}
	done, connections := make(chan error, len(listeners)), fairshare.NewConnections(s.limits.Connections)
	for _, d := range listeners {
		ln := s.proxies.Listen(budgetedListener{d, connections}, s.limits.HeaderTimeout)
		ln = tlsgather.Listener{Listener: ln}
		if d.TLS != nil {
			ln = tls.NewListener(ln, s.withChargedHandshakes(d.TLS))
		}
		go func() { done <- srv.Serve(ln) }() // ends by Shutdown or Close below
	}
	var failed error
	running := len(listeners)
	select {
	case failed = <-done:
	case <-ctx.Done():
		s.stopping.Store(true)
		select {
		case <-time.After(s.limits.ShutdownDelay):
		case failed = <-done:
		}
	}
	if failed != nil {
		running--
		srv.Close()
	} else {
		failed = s.shutdown(srv)
	}
	for range running {
		<-done
	}
	if failed != nil {
		return ashlar.E(op, listeners[0].Addr().String(), ashlar.Internal, failed)
	}
	return nil
}

// shutdown waits for running requests, and cuts those that take too long.
func (s *Server) shutdown(srv *http.Server) error {
	s.trace.Close() // else its readers are waited for
	ctx, cancel := context.WithTimeout(context.Background(), s.limits.ShutdownGrace)
	defer cancel()
	err := srv.Shutdown(ctx)
	if err != nil {
		srv.Close()
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	s.log.Warn("requests were cut when the gateway stopped: shutdown-grace in gateway.toml allows them more time",
		"code", "s3gw-cut", "requests", s.inflight.Load(), "grace", s.limits.ShutdownGrace)
	return nil
}

// probeKey is a row that no shard has.
var probeKey = []byte("ready?")

// newReadyWatcher returns the watcher that knows whether the gateway of opt can serve.
func newReadyWatcher(opt *Options, maps func() *topology.Map, rows meta.Store) *ready.Watcher {
	c := ready.Config{Maps: maps, Quorum: opt.Quorum, Placement: opt.Placement, First: opt.Started, Log: opt.Log,
		Shard: func(ctx context.Context, shard ashlar.ShardID) error {
			if _, err := rows.Get(ctx, shard, probeKey); err != nil && !ashlar.Is(err, ashlar.NotFound) {
				return err
			}
			return nil
		}}
	if opt.Keyring != nil {
		c.Keys = func(ctx context.Context) error {
			if err := opt.Keyring.Check(ctx); !errors.Is(err, ring.ErrMismatch) { // it needs shard 0
				return err
			}
			return nil
		}
		c.Barred = opt.Keyring.Mismatched
	}
	if c.Quorum == nil {
		c.Quorum = func(context.Context) error { return nil }
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	return ready.New(c)
}

// tellSystemd notifies systemd when the gateway of opt can serve. As soon as ctx ends, it reports that the
// gateway is stopping, and how long that may take. The returned function waits until the last notification
// is sent.
func tellSystemd(ctx context.Context, opt *Options, log *slog.Logger, status string, healthy func() bool) (end func()) {
	notify.Status(log)("waiting for the cluster")
	started, over, told := make(chan struct{}), make(chan struct{}), make(chan struct{})
	opt.Started = func() { close(started) }
	within := ashlar.SumDurations(opt.Limits.ShutdownDelay, opt.Limits.ShutdownGrace, accesslog.Timeout)
	go func() {
		defer close(told)
		select {
		case <-started:
			stopping := notify.Service(log, status, healthy)
			select {
			case <-ctx.Done():
			case <-over:
			}
			stopping()
		case <-ctx.Done():
		case <-over:
		}
		notify.Extend(log, within)
	}()
	return func() { close(over); <-told }
}
