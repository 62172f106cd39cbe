// Package importplan is what the parts of an import share: buckets, their settings, and identities.
// Package importer runs the import, and package minioiam is its Part for identities.
//
// A run has four phases, so that a wrong URL, key or file is noticed while nothing has changed:
//
//  1. Each part plans, which only reads. It names what it will remove with Plan.Remove. It raises a
//     Guard, with Plan.Stop or Plan.Choose, for each reason to doubt the source.
//  2. The run ends if the operator has not accepted every guard (Plan.Stopped). It prints them all.
//  3. The operator is asked about the removals.
//  4. Each part changes the destination. It removes only what it has named, and a final run first
//     saves that with Plan.Keep, for an undo.
//
// The operator accepts a guard by repeating the command with the guard's code. That is a digest of the
// source and of all that the guard shows. So a code needs no state, and covers nothing that has changed
// since it was printed.
package importplan

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
)

// Source identifies the store that a run reads.
type Source struct {
	// ID is a digest of Deployment, or of URL if there is none.
	ID  string
	URL string
	// Deployment is MinIO's deployment id. It is empty if the store did not reveal one.
	Deployment string
	// Key is the access key that reads the store.
	Key string
}

// NewSource returns a source with its ID.
func NewSource(url, deployment, key string) Source {
	s := Source{ID: Digest("url", url), URL: url, Deployment: deployment, Key: key}
	if deployment != "" {
		s.ID = Digest("deployment", deployment)
	}
	return s
}

// Digest returns 16 hexadecimal digits that identify a list of strings.
func Digest(values ...string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", values)))
}

// Part is a part of an import beside the buckets.
type Part interface {
	// Plan only reads. It names removals with Plan.Remove, and doubts with Plan.Stop.
	Plan(ctx context.Context, p *Plan) error
	// Apply makes the changes, unless the run is a dry run. It removes only what Plan has named.
	Apply(ctx context.Context, p *Plan) error
	// Restore brings back what Apply has passed to Plan.Keep.
	Restore(ctx context.Context, p *Plan, kept []Kept) error
}

// Kept is what a final run has saved of an item before it removed or replaced it.
type Kept struct {
	Item     string
	Document []byte
}

// Guard is a reason to stop a run before its first change.
type Guard struct {
	Bucket, Item string
	// Reason says what was found and what to check. The way to accept it is appended.
	Reason string
	// Subject is what an acceptance covers beyond Reason, such as the names of all that would go.
	Subject string
	// Removals, if positive, lets --accept-removals accept the guard too, with this number or a higher one.
	Removals int64
	// IfSame and IfSeparate replace the words with which Choose offers each choice.
	IfSame, IfSeparate string
}

// Choice is the operator's decision about a source that has changed.
type Choice int

// The choices.
const (
	Undecided Choice = iota // the run stops
	Same                    // it is the source of the earlier runs
	Separate                // it is another source
)

// Stopped is a guard that the operator has not accepted.
type Stopped struct {
	Guard
	// Accept is the code that accepts it. AcceptNew, if set, chooses Separate instead of Same.
	Accept, AcceptNew string
}

// Plan is one run. Its methods may be called concurrently.
type Plan struct {
	Source        Source
	Final, DryRun bool
	// Accept are the codes that the operator has given, and AllowRemovals the number.
	Accept        []string
	AllowRemovals int64
	// Shown are the codes of the guards with Removals that have stopped earlier runs. If there are any,
	// AllowRemovals accepts no others.
	Shown []string
	// Buckets has the destination's name for each bucket that this source has brought or brings now.
	Buckets map[string]string
	// Others are the destination's buckets that no import of this source made, or that it shares.
	Others []string
	// Rename returns the destination's name for any bucket name of the source.
	Rename func(bucket string) string
	// Report prints a line.
	Report func(kind, bucket, item, reason string)
	// Keep saves a document for an undo. It does nothing unless the run is final and no dry run.
	Keep func(ctx context.Context, item string, document []byte) error

	mu       sync.Mutex
	stopped  []Stopped
	removals int64
}

// Remove names an item that this run is going to remove.
func (p *Plan) Remove(bucket, item, reason string) {
	p.Report("remove", bucket, item, reason)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removals++
}

// Removals returns the number of calls of Remove.
func (p *Plan) Removals() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.removals
}

// code changes with everything that the guard shows, and with the source.
func (p *Plan) code(g Guard, choice string) string {
	return Digest(p.Source.URL, p.Source.ID, p.Source.Key, g.Bucket, g.Item, g.Reason, g.Subject, choice)[:12]
}

// Stop stops the run after the planning, unless the operator has accepted exactly this guard.
func (p *Plan) Stop(g Guard) (accepted bool) {
	code := p.code(g, "accept")
	switch allowed := g.Removals > 0 && g.Removals <= p.AllowRemovals; {
	case slices.Contains(p.Accept, code):
		return true
	case allowed && (len(p.Shown) == 0 || slices.Contains(p.Shown, code)):
		p.Report("note", g.Bucket, g.Item, "--accept-removals accepts that "+g.Reason)
		return true
	case allowed:
		g.Reason += ". --accept-removals does not cover it, because an earlier run has shown other removals"
	}
	g.Reason += ". If that is right, add --accept-source-change " + code
	p.add(Stopped{Guard: g, Accept: code})
	return false
}

// Choose is Stop for a source that may or may not be that of earlier runs. It offers a code for each choice.
func (p *Plan) Choose(g Guard) Choice {
	same, separate := p.code(g, "same"), p.code(g, "separate")
	switch isSame, isSeparate := slices.Contains(p.Accept, same), slices.Contains(p.Accept, separate); {
	case isSame && !isSeparate:
		return Same
	case isSeparate && !isSame:
		return Separate
	}
	g.Reason += fmt.Sprintf(". %s, add --accept-source-change %s. %s, add --accept-source-change %s instead",
		cmp.Or(g.IfSeparate, "To keep what earlier runs brought and import this as a separate source"), separate,
		cmp.Or(g.IfSame, "To continue those runs, so that this source replaces and removes what they brought"), same)
	p.add(Stopped{Guard: g, Accept: same, AcceptNew: separate})
	return Undecided
}

func (p *Plan) add(s Stopped) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.stopped, s) {
		p.stopped = append(p.stopped, s)
	}
}

// Stopped returns the guards that stop the run.
func (p *Plan) Stopped() []Stopped {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.stopped)
}
