package recovery

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	secure "ashlar/placement/wire"
)

// A server whose daemon cannot start yet offers the journal's pieces on its disks over HTTP.
const (
	disksPath = "/recover/1/disks"
	piecePath = "/recover/1/piece/"
	// callMax bounds the transfer of one piece, listMax that of a server's list.
	callMax = time.Minute
	listMax = 30 * time.Minute
	// pieceTries is how often a piece is requested before its server counts as failed.
	pieceTries = 4
	idleConns  = 16
)

var serveRules = secure.Rules{"recover": {secure.RoleOperator}}

func pieceName(disk ashlar.DiskID, p *Piece) string {
	return fmt.Sprintf("%s%v/%v/%d", piecePath, disk, p.Stripe, p.Index)
}

// Serve offers disks to a recovery on another server until ctx ends.
func Serve(ctx context.Context, ln net.Listener, identity *secure.Identity, disks []Disk) error {
	type place struct{ disk, piece int }
	places := map[string]place{}
	for i, d := range disks {
		for k := range d.Pieces {
			places[pieceName(d.ID, &d.Pieces[k])] = place{i, k}
		}
	}
	server := &http.Server{ConnContext: secure.ConnContext, ReadHeaderTimeout: callMax, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at, known := places[r.URL.Path]
		switch err := serveRules.Check("recover", secure.StateOf(r.Context())); {
		case err != nil:
			http.Error(w, err.Error(), http.StatusForbidden)
		case r.URL.Path == disksPath:
			_ = gob.NewEncoder(w).Encode(disks) // the caller notices a list that is cut off
		case !known:
			http.NotFound(w, r)
		default:
			if b, err := disks[at.disk].read(r.Context(), at.piece); err != nil {
				http.Error(w, err.Error(), http.StatusGone)
			} else {
				_, _ = w.Write(b)
			}
		}
	})}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(identity.Listen(ln)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

var errDamaged = errors.New("damaged")

// remote returns the disks of the server that runs Serve at an address.
func (r *Run) remote(ctx context.Context, addr string) ([]Disk, error) {
	client := &http.Client{Transport: &http.Transport{IdleConnTimeout: callMax, MaxIdleConnsPerHost: idleConns, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return r.Identity.Client(ctx, conn, addr, secure.RoleStorage)
	}}}
	get := func(ctx context.Context, path string, limit time.Duration, read func(io.Reader) error) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			return read(resp.Body)
		}
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		if resp.StatusCode == http.StatusGone {
			return fmt.Errorf("%w: %s", errDamaged, strings.TrimSpace(string(text)))
		}
		return fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(text)))
	}
	var disks []Disk
	if err := get(ctx, disksPath, listMax, func(body io.Reader) error { return gob.NewDecoder(body).Decode(&disks) }); err != nil {
		return nil, fmt.Errorf("%s does not offer its disks (%w): run `ashlar recover serve` there, and name the address that it prints", addr, err)
	}
	var failure atomic.Pointer[error] // later reads go to other servers at once
	for i := range disks {
		d := &disks[i]
		d.Where = addr + " " + d.Where
		d.read = func(ctx context.Context, piece int) (b []byte, err error) {
			for try := range (ashlar.Backoff{Min: 250 * time.Millisecond, Max: callMax}).Attempts(ctx) {
				if err := failure.Load(); err != nil {
					return nil, *err
				}
				err := get(ctx, pieceName(d.ID, &d.Pieces[piece]), callMax, func(body io.Reader) (err error) {
					b, err = io.ReadAll(io.LimitReader(body, wire.PieceBytesMax))
					return err
				})
				if err == nil || errors.Is(err, errDamaged) {
					return b, err
				}
				if try+1 == pieceTries {
					failure.Store(new(r.failed.note(err)))
					return nil, err
				}
			}
			return nil, context.Cause(ctx)
		}
	}
	return disks, nil
}
