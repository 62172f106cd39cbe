package container

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/transport"
	"ashlar/internal/fairshare"
	"ashlar/internal/lateaddr"
	"ashlar/placement/client"
	"ashlar/tools/internal/cli/ui"
)

const (
	// A wait is logged after waitQuiet, and again every waitRepeat.
	waitQuiet  = 10 * time.Second
	waitRepeat = time.Minute
	// spareCallsMax are the questions that the placement leader evaluates at once for a container.
	spareCallsMax = 8
	// probeConnectionsMax bounds the memory that strangers can occupy.
	probeConnectionsMax = 256
	// majorityPatience keeps one lost response from releasing a rolling update.
	majorityPatience = 5 * time.Second
)

// serveHTTP serves until the services have stopped.
func (c *container) serveHTTP(ln net.Listener, handler http.HandlerFunc) {
	server := &http.Server{Handler: handler, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 8 * ashlar.KiB, ConnContext: transport.ConnContext}
	fairshare.Guard(server, probeConnectionsMax)
	c.servers = append(c.servers, server)
	go server.Serve(ln) // a failure fails the probes
}

func (c *container) serveProbes(context.Context) error {
	c.unready.Store(new(errors.New("the services are starting")))
	if c.env.probeListen == "" {
		return nil
	}
	ln, err := lateaddr.Listen(slog.New(slog.NewTextHandler(c.Out, nil)), lateaddr.TCP, c.env.probeListen)
	if err != nil {
		return invalid("ASHLAR_PROBE_LISTEN: want a free address such as \":7300\": %w", err)
	}
	c.serveHTTP(ln, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/live":
			fmt.Fprintln(w, "live")
		case "/ready":
			if err := c.ready(r.Context()); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			fmt.Fprintln(w, "ready")
		default:
			http.NotFound(w, r)
		}
	})
	return nil
}

func (c *container) ready(ctx context.Context) error {
	if why := c.unready.Load(); why != nil {
		return *why
	}
	return GatewayReady(ctx, c.endpoint())
}

// waitFor repeats a check until it passes or fails with kind Denied. The log and the readiness
// probe say what it waits for.
func (c *container) waitFor(ctx context.Context, check func() error) error {
	defer c.unready.Store(c.unready.Load())
	for n, next := 0, time.Now().Add(waitQuiet); ; n++ {
		err := check()
		if err == nil || ashlar.Is(err, ashlar.Denied) {
			return err
		}
		c.unready.Store(&err)
		if time.Now().After(next) && ctx.Err() == nil {
			c.Say("Waiting: %v.", err)
			next = time.Now().Add(waitRepeat)
		}
		if err := (ashlar.Backoff{Min: 50 * time.Millisecond, Max: time.Second}).Sleep(ctx, n); err != nil {
			return err
		}
	}
}

// becomeReady holds a rolling update until the cluster can spare the next container.
func (c *container) becomeReady(ctx context.Context, q *client.Client) error {
	var majority time.Time // when one was last seen or assumed
	err := c.waitFor(ctx, func() error {
		others := c.askPeers(ctx, c.Record.Address)
		if majorityReady(others) || majority.IsZero() && slices.ContainsFunc(others, func(s peerState) bool { return s.err != nil }) {
			majority = time.Now()
		} else if time.Since(majority) > majorityPatience { // clients need this one
			return nil
		}
		if i := slices.IndexFunc(others, func(s peerState) bool { return s.Ready && !s.Reaches }); i >= 0 {
			return fmt.Errorf("%s does not reach this container at %s yet", others[i].name, c.Record.Address)
		}
		if err := c.canSpareOthers(ctx, q); err != nil {
			return fmt.Errorf("this container is ready when the cluster can spare another one: %v", err)
		}
		return nil
	})
	if err == nil {
		c.unready.Store(nil)
	}
	return err
}

// majorityReady counts this container as not ready.
func majorityReady(others []peerState) bool {
	ready := 0
	for _, s := range others {
		if s.Ready {
			ready++
		}
	}
	return 2*ready > len(others)+1
}

func (c *container) canSpareOthers(ctx context.Context, q *client.Client) error {
	if err := q.Refresh(ctx); err != nil {
		return err
	}
	online := onlineHosts(q.Map())
	if !slices.Contains(online, c.Record.Name) {
		return errors.New("its daemon is not online yet")
	}
	st, err := q.Status(ctx)
	if err != nil {
		return err
	}
	if st.Moves != nil && len(st.Moves.Rebuilding) > 0 { // the next stop could leave a single copy
		return fmt.Errorf("the data of %s is being rebuilt", ui.Some(st.Moves.Rebuilding))
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(spareCallsMax)
	for _, name := range online {
		if name != c.Record.Name {
			all.Go(func() error { return canSpare(ctx, q, name) })
		}
	}
	return all.Wait()
}

// neededError says why a host must keep running.
type neededError struct{ error }

func canSpare(ctx context.Context, q *client.Client, host string) error {
	stop, err := q.OkToStopNow(ctx, []string{host})
	if err == nil && !stop.OK {
		return neededError{fmt.Errorf("%s is needed now: %s", host, strings.Join(stop.Reasons, "; "))}
	}
	return err
}
