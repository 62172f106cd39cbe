package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

// The results of a Repairs, from best to worst.
const (
	StripesWhole      = "WHOLE"
	StripesDegraded   = "DEGRADED"
	StripesAtRisk     = "AT RISK"    // a stripe can lose no further piece
	StripesUnreadable = "UNREADABLE" // a stripe has fewer pieces on disks that respond than it needs
	StripesUncounted  = "NOT COUNTED"
	StripesIncomplete = "INCOMPLETE" // no stripe that was seen lacks a piece, but some rows could not be read
)

// Repairs is the response to RepairReport. Fields are only ever added.
type Repairs struct {
	Verdict string    `json:"verdict"`
	At      time.Time `json:"at"`
	// Count is the last count of all stripes, nil if there was none. While a new one runs it has no
	// end, and the other fields are empty.
	Count *wire.Count `json:"count"`
	// Stale: disks or hosts came or went since the count began.
	Stale bool `json:"count_stale"`
	// RepairPieces wait on the hosts' repair lists, HostsChecking still ask what is missing.
	RepairPieces  uint64 `json:"repair_pieces"`
	HostsChecking int    `json:"hosts_checking"`
	// SeatsFilling counts the positions, in GroupsFilling groups, whose new disk still lacks pieces.
	SeatsFilling  int `json:"seats_filling"`
	GroupsFilling int `json:"groups_filling"`
	// Repaired are the last repairs of disks that were gone, the newest last.
	Repaired []census.Repaired `json:"repaired"`
	// Scrub includes the age of the oldest byte that nobody has verified.
	Scrub *health.Scrub `json:"scrub,omitempty"`
	// Away are the disks that are offline and not marked out.
	Away []string `json:"disks_away"`
	// UnreadableStripes and UnreadableObjects are those of the status, while pieces wait for repair. They
	// include damaged stripes, which a count takes for intact because it reads only the indexes.
	UnreadableStripes uint64   `json:"unreadable_stripes,omitempty"`
	UnreadableObjects []string `json:"unreadable_objects,omitempty"`
}

// NewCount are the arguments of RepairReport that ask for a new count. The same id asks how
// far it is.
func NewCount(id ashlar.ID) []string { return []string{id.String()} }

// repairs reports the state of repair.
func (c *Cluster) repairs(ctx context.Context, args []string) (r *Repairs, err error) {
	m := c.Maps()
	r = &Repairs{At: time.Now().UTC(), Verdict: StripesUncounted, Away: []string{}}
	if len(args) > 0 {
		id, err := ashlar.ParseID(args[0])
		if err != nil {
			return nil, err
		}
		if r.Count, err = c.countNow(ctx, m, id); err != nil || r.Count.Ended.IsZero() {
			return r, err
		}
	} else if r.Count, err = census.Last(ctx, c.Meta); err != nil {
		return nil, err
	}
	if r.Repaired, err = census.Repairs(ctx, c.Meta); err != nil {
		return nil, err
	}
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	r.RepairPieces, r.HostsChecking, r.Scrub = s.RepairPieces, s.HostsChecking, s.Scrub
	if s.RepairPieces > 0 { // otherwise the status has them only from a count, which may be an older one
		r.UnreadableStripes, r.UnreadableObjects = s.UnreadableStripes, s.UnreadableObjects
	}
	for _, g := range m.Groups {
		r.SeatsFilling += len(g.Fills)
		if len(g.Fills) > 0 {
			r.GroupsFilling++
		}
	}
	changed := func(at time.Time) { r.Stale = r.Stale || r.Count != nil && at.After(r.Count.Began) }
	for _, h := range m.Hosts {
		changed(h.Since)
	}
	for i, d := range m.Disks {
		changed(d.Since)
		if h := m.Host(d.Host); !m.Live(topology.DiskNum(i)) && d.State != topology.DiskOut && h != nil && h.State != topology.HostOut {
			r.Away = append(r.Away, d.Name)
		}
	}
	slices.Sort(r.Away)
	r.setStatus()
	return r, nil
}

// countNow asks the first host that is able to for a count of all stripes, and reports its progress.
func (c *Cluster) countNow(ctx context.Context, m *topology.Map, id ashlar.ID) (*wire.Count, error) {
	last := fmt.Errorf("no host is up")
	for _, h := range m.Hosts {
		if h.State != topology.HostUp {
			continue
		}
		host, err := c.Pieces(h.ID)
		if err == nil {
			counter, ok := host.(wire.Counter)
			if !ok {
				continue
			}
			var count wire.Count
			if count, err = counter.CountStripes(ctx, wire.CountRequest{ID: id}); err == nil {
				return &count, nil
			}
		}
		if ashlar.Is(err, ashlar.Invalid) {
			err = fmt.Errorf("%s runs a version that cannot count: update it", h.Name)
		}
		last = err
	}
	return nil, fmt.Errorf("no host counts the stripes: %w", last)
}

func (r *Repairs) setStatus() {
	switch c := r.Count; {
	case r.UnreadableStripes > 0:
		r.Verdict = StripesUnreadable
	case c == nil:
	case c.Lost+c.Unknown > 0:
		r.Verdict = StripesUnreadable
	case c.AtRisk > 0:
		r.Verdict = StripesAtRisk
	case c.Lacking > 0:
		r.Verdict = StripesDegraded
	case c.RowsError != "":
		r.Verdict = StripesIncomplete
	default:
		r.Verdict = StripesWhole
	}
}

// Render prints it for people.
func (r *Repairs) Render(out io.Writer) error {
	w := ui.NewTable(out)
	if c := r.Count; c != nil {
		r.renderCount(w, c)
	} else {
		w.Line("%s   nobody has counted the stripes yet", r.Verdict)
	}
	countLine(w, r.UnreadableStripes, "stripes could not be repaired: too many of their pieces are damaged or offline")
	namesLine(w, r.UnreadableObjects, "their objects include")
	countLine(w, r.RepairPieces, "pieces wait for repair")
	countLine(w, r.HostsChecking, "hosts still ask which pieces are missing")
	if r.SeatsFilling > 0 {
		w.Line("%d positions of %d groups have a new disk that does not have everything yet", r.SeatsFilling, r.GroupsFilling)
	}
	if n := len(r.Repaired); n > 0 {
		last := r.Repaired[n-1]
		w.Line("the last repair, of %s, made %.1f GB in %v and ended %v ago", strings.Join(last.Disks, ", "), float64(last.Bytes)/1e9,
			last.Ended.Sub(last.Began).Round(time.Second), r.At.Sub(last.Ended).Round(time.Second))
	}
	namesLine(w, r.Away, "disks that do not respond")
	if r.Scrub != nil {
		w.Line("the oldest byte that nobody verified is %v old; scrub: %v", time.Duration(r.Scrub.OldestSeconds)*time.Second, r.Scrub)
	}
	switch {
	case r.Count == nil || r.Stale:
		w.Line("Next:  ashlar repair report --now")
	case r.Verdict != StripesWhole:
		w.Line("Next:  ashlar status")
	}
	return w.Flush()
}

func countLine[N int | uint64](w *ui.Table, n N, what string) {
	if n > 0 {
		w.Line("%d %s", n, what)
	}
}

func namesLine(w *ui.Table, names []string, what string) {
	if len(names) > 0 {
		w.Line("%s: %s", what, strings.Join(names, ", "))
	}
}

func (r *Repairs) renderCount(w *ui.Table, c *wire.Count) {
	w.Line("%s   %d pieces of %d stripes, counted %v ago in %v", r.Verdict, c.Pieces, c.Stripes,
		r.At.Sub(c.Began).Round(time.Second), c.Ended.Sub(c.Began).Round(100*time.Millisecond))
	if r.Stale {
		w.Line("Disks or hosts came or went since then.")
	}
	if !c.RowsChecked {
		w.Line("Stripes with no piece left may be missing from this count: %s.", cmp.Or(c.RowsError, "it was made by an older release"))
	}
	if len(c.Codes) > 0 {
		w.Line("CODE\tPIECES THERE\tSTRIPES")
	}
	for _, code := range c.Codes {
		for n, stripes := range slices.Backward(code.Have) {
			if stripes > 0 || n == len(code.Have)-1 {
				w.Line("%s\t%d of %d\t%d", code.Code, n, len(code.Have)-1, stripes)
			}
		}
	}
	countLine(w, c.AtRisk, "stripes can lose no further piece")
	countLine(w, c.Lost, "stripes have fewer pieces on responding disks than they need: their objects cannot be read")
	countLine(w, c.Unknown, "stripes have fewer pieces than they need; whether anything refers to them is not known")
	countLine(w, c.Leftover, "stripes with few pieces belong to nothing: left over from a delete or an upload that ended early, and freed in time")
	countLine(w, c.Young, "stripes lacked pieces and were too young to be checked")
	countLine(w, c.Displaced, "pieces are not on their own disk yet, and are being moved there")
	namesLine(w, c.Silent, "hosts that did not respond, so their disks count as missing")
	if len(c.Objects) == 0 {
		return
	}
	w.Line("\nOBJECT\tPIECES THERE\tSTRIPE\tMORE MAY BE ON")
	for _, o := range c.Objects {
		offline := cmp.Or(strings.Join(o.Away, ", "), "no disk that is known to be offline")
		w.Line("%s\t%d of %s\t%s\t%s", cmp.Or(o.Object, "not known"), o.Pieces, o.Code, o.Stripe, offline)
	}
	w.Line("")
}
