package recovery

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/transport"
	"ashlar/daemon/wire"
	secure "ashlar/placement/wire"
	"ashlar/tools/internal/recovery/journalread"
)

// A server whose daemon cannot start yet offers the journal's pieces on its disks over HTTP.
const (
	disksPath = "/recover/1/disks"
	piecePath = "/recover/1/piece/"
	partPath  = "/recover/1/part/"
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

func partName(disk ashlar.DiskID, id wire.PieceID) string {
	return fmt.Sprintf("%s%v/%v/%d", partPath, disk, id.Stripe, id.Index)
}

// servePart responds with the range of a piece that the query names.
func servePart(w http.ResponseWriter, r *http.Request, read journalread.ReadPart) {
	off, offErr := strconv.ParseUint(r.URL.Query().Get("off"), 10, 31)
	bytes, bytesErr := strconv.ParseUint(r.URL.Query().Get("bytes"), 10, 31)
	if offErr != nil || bytesErr != nil || bytes > wire.PieceBytesMax {
		http.Error(w, "off and bytes must name a range of the piece", http.StatusBadRequest)
		return
	}
	b := make([]byte, bytes)
	if err := read(r.Context(), int(off), b); err != nil {
		http.Error(w, err.Error(), http.StatusGone)
		return
	}
	_, _ = w.Write(b) // the caller notices a response that is cut off
}

// Serve offers disks to a recovery on another server until ctx ends.
func Serve(ctx context.Context, ln net.Listener, identity *secure.Identity, disks []Disk) error {
	type place struct{ disk, piece int }
	places := map[string]place{}
	parts := map[string]journalread.ReadPart{}
	for i, d := range disks {
		for k := range d.Pieces {
			places[pieceName(d.ID, &d.Pieces[k])] = place{i, k}
			parts[partName(d.ID, d.Pieces[k].PieceID)] = d.partsOf(d.Pieces[k].PieceID)
		}
		for _, p := range d.Remnants {
			parts[partName(d.ID, p.PieceID)] = d.partsOf(p.PieceID)
		}
		for _, id := range d.Headless {
			parts[partName(d.ID, id)] = d.partsOf(id)
		}
	}
	server := &http.Server{ConnContext: transport.ConnContext, ReadHeaderTimeout: callMax, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at, known := places[r.URL.Path]
		switch err := serveRules.Check("recover", transport.StateOf(r.Context())); {
		case err != nil:
			http.Error(w, err.Error(), http.StatusForbidden)
		case r.URL.Path == disksPath:
			_ = gob.NewEncoder(w).Encode(disks) // the caller notices a list that is cut off
		case parts[r.URL.Path] != nil:
			servePart(w, r, parts[r.URL.Path])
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
		if resp.StatusCode == http.StatusGone || resp.StatusCode == http.StatusNotFound && strings.HasPrefix(path, partPath) {
			return fmt.Errorf("%w: %s", errDamaged, strings.TrimSpace(string(text)))
		}
		return fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(text)))
	}
	var disks []Disk
	if err := get(ctx, disksPath, listMax, func(body io.Reader) error { return gob.NewDecoder(body).Decode(&disks) }); err != nil {
		return nil, fmt.Errorf("%s does not offer its disks (%w): run `ashlar recover serve` there, and name the address that it prints", addr, err)
	}
	var failure atomic.Pointer[error] // later reads go to other servers at once
	fetch := func(ctx context.Context, path string, read func(io.Reader) error) error {
		for try := range (ashlar.Backoff{Min: 250 * time.Millisecond, Max: callMax}).Attempts(ctx) {
			if err := failure.Load(); err != nil {
				return *err
			}
			err := get(ctx, path, callMax, read)
			if err == nil || errors.Is(err, errDamaged) {
				return err
			}
			if try+1 == pieceTries {
				failure.Store(new(r.failed.note(err)))
				return err
			}
		}
		return context.Cause(ctx)
	}
	for i := range disks {
		d := &disks[i]
		d.Where = addr + " " + d.Where
		d.read = func(ctx context.Context, piece int) (b []byte, err error) {
			err = fetch(ctx, pieceName(d.ID, &d.Pieces[piece]), func(body io.Reader) (err error) {
				b, err = io.ReadAll(io.LimitReader(body, wire.PieceBytesMax))
				return err
			})
			if err != nil {
				return nil, err
			}
			return b, nil
		}
		d.readPart = func(ctx context.Context, id wire.PieceID, off int, dst []byte) error {
			err := fetch(ctx, fmt.Sprintf("%s?off=%d&bytes=%d", partName(d.ID, id), off, len(dst)), func(body io.Reader) error {
				_, err := io.ReadFull(body, dst)
				return err
			})
			if errors.Is(err, errDamaged) {
				return ashlar.E("recovery: read", d.Where, ashlar.Corrupt, err)
			}
			return err
		}
	}
	return disks, nil
}
