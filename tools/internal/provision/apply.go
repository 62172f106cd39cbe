package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/operate"
	"ashlar/tools/signed"
)

// The pauses between all rounds add up to more than the two seconds for which gateways cache a bucket.
const (
	roundsMax  = 10
	firstPause = 10 * time.Millisecond
)

// Ask puts a question of package operate.
type Ask func(ctx context.Context, question string, args []string) ([]byte, error)

// Cluster is where a file is applied.
type Cluster struct {
	Gateway signed.Client
	// Ask must reach the gateway's cluster. It is nil if the caller is not an operator.
	Ask Ask
	// Unsaved may be nil. A caller that repeats Apply passes the same one, because a later run does not see a
	// change that is in effect but not saved.
	Unsaved *iamsync.Unsaved
}

// Operator returns an Ask for one goroutine, which connects when it is first used.
func Operator(target connect.Target) (ask Ask, end func()) {
	var cluster *operate.Cluster
	disconnect := func() {}
	return func(ctx context.Context, question string, args []string) ([]byte, error) {
		if target.IsDev() {
			var decoded any // only the JSON itself is needed
			return target.Ask(ctx, &decoded, question, args...)
		}
		if cluster == nil {
			c, end, err := target.Operate(ctx)
			if err != nil {
				return nil, err
			}
			cluster, disconnect = c, end
		}
		return operate.Do(ctx, cluster, question, args)
	}, func() { disconnect() }
}

// The values of Change.Action.
const (
	create = iamsync.Create
	update = iamsync.Update
	remove = iamsync.Remove
)

var actionSigns = map[string]string{create: "+ ", update: "~ ", remove: "- "}

// Change is one difference between a file and a cluster. It holds no secret.
type Change struct {
	Action string `json:"action"`
	Item   string `json:"item"`
	Key    string `json:"key,omitempty"`
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
}

func (c Change) subject() string { return strings.TrimSuffix(c.Item+": "+c.Key, ": ") }

func (c Change) String() string {
	line := actionSigns[c.Action] + c.subject()
	if c.From != "" {
		line += " " + c.From + " ->"
	}
	return ui.Escape(strings.TrimSpace(line + " " + c.To))
}

// Result lists what was changed, or what would be.
type Result struct {
	DryRun  bool     `json:"dry_run"`
	Changes []Change `json:"changes"`
}

// Summary is one sentence.
func (r *Result) Summary() string {
	switch {
	case len(r.Changes) == 0:
		return "No changes: the cluster matches the file."
	case r.DryRun:
		return "Would make " + ui.Count(len(r.Changes), "change") + "."
	}
	return "Made " + ui.Count(len(r.Changes), "change") + "."
}

// Render prints the changes and the summary.
func (r *Result) Render(w io.Writer) error {
	_, err := fmt.Fprintln(w, strings.Join(append(convert(r.Changes, Change.String), r.Summary()), "\n"))
	return err
}

type step struct {
	when   iamsync.Phase
	where  *position
	change Change
	do     func() error
}

// plan is one comparison of a file with a cluster.
type plan struct {
	Cluster
	file *File
	// probes has the destinations of replication rules asked too. A real run leaves that to its last
	// step: the rest must not wait for another cluster, whose own file may wait for this one.
	probes bool
	owned  map[string]bool // the account's buckets
	steps  []step
	// revoked has an error for each access key that is left out. The rest of the file still applies.
	revoked []error
}

func (p *plan) add(when iamsync.Phase, where *position, change Change, do func() error) {
	p.steps = append(p.steps, step{when, where, change, do})
}

// plan returns the steps. If they come with an error, that is about revoked keys, and ends the run after them.
func (f *File) plan(ctx context.Context, c Cluster, probes bool) ([]step, error) {
	p := &plan{Cluster: c, file: f, probes: probes}
	if err := p.buckets(ctx); err != nil {
		return nil, err
	}
	if err := p.identities(ctx); err != nil {
		return nil, err
	}
	slices.SortStableFunc(p.steps, func(a, b step) int { return cmp.Compare(a.when, b.when) })
	return p.steps, errors.Join(p.revoked...)
}

// Diff returns what Apply would change, or the error that would stop it.
func (f *File) Diff(ctx context.Context, c Cluster) (*Result, error) {
	steps, err := f.plan(ctx, c, true)
	return &Result{DryRun: true, Changes: convert(steps, func(s step) Change { return s.change })}, f.explain(err)
}

// Apply makes the cluster match the file. After an error, the result has the changes made so far.
func (f *File) Apply(ctx context.Context, c Cluster) (*Result, error) {
	result, reported := &Result{Changes: []Change{}}, map[string]bool{}
	c.Unsaved = cmp.Or(c.Unsaved, new(iamsync.Unsaved))
	err := s3client.Retry(ctx, roundsMax, firstPause, Transient, func() error {
		steps, err := f.plan(ctx, c, false)
		if len(steps) == 0 {
			return err
		}
		var unusable error
		for _, s := range steps {
			if err := c.Unsaved.Keep(s.do()); err != nil && s.when == iamsync.Replicating {
				unusable = cmp.Or(unusable, s.fail(err)) // the other buckets' rules need not wait
			} else if err != nil {
				return s.fail(err)
			} else if !reported[s.change.subject()] {
				reported[s.change.subject()] = true
				result.Changes = append(result.Changes, s.change)
			}
		}
		if unusable != nil {
			return fmt.Errorf("%w (all but replication is applied: run it again when the destination is ready)", unusable)
		}
		return steps[0].fail(iamsync.ErrUnsettled) // unless the next round finds no difference
	})
	return result, c.Unsaved.Join(f.explain(err))
}

func (s step) fail(err error) error {
	return s.where.at(s.change.Key, fmt.Errorf("%s: %w", s.change.subject(), err))
}

// Transient reports whether an error of Apply may be due to an outage or a concurrent run.
func Transient(err error) bool {
	codes := []string{"NoSuchEntity", "NoSuchBucket", "OperationAborted", "Throttling", "ServiceUnavailable", "InternalError"}
	return s3client.Transient(err) || slices.Contains(codes, codeOf(err)) || ashlar.Is(err, ashlar.Unavailable) || ashlar.Is(err, ashlar.Busy) ||
		errors.Is(err, iamsync.ErrUnsettled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.ErrUnexpectedEOF)
}

func codeOf(err error) string {
	return cmp.Or(iamsync.CodeOf(err), s3client.CodeOf(err))
}

// unless drops the error that says that another run was faster.
func unless(err error, code string) error {
	if codeOf(err) == code {
		return nil
	}
	return err
}
