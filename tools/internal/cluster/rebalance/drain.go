package rebalance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// Drained is the response of the drain commands with --json.
type Drained struct {
	Name string `json:"name"`
	plan.Drain
	// Epoch is 0 if it was rejected.
	Epoch ashlar.Epoch `json:"epoch"`
	// Safe: every disk may be pulled now.
	Safe bool `json:"safe_to_pull"`
}

// Drain is a request to empty a disk, a host or a rack.
type Drain struct {
	Name string
	// Find returns the disks that Name covers.
	Find func(*topology.Map, string) ([]topology.DiskNum, error)
	// Hosts is set if they are all disks of their hosts, which may be switched off.
	Hosts                    bool
	Wait, Cancel, AcceptLess bool
}

// Run starts or cancels the drain, and tells people on out. Q has the map of a formed cluster.
// A drain that the quorum rejects returns both its result and an error.
func (r Drain) Run(ctx context.Context, q *connect.Quorum, out io.Writer, bar *ui.Progress) (*Drained, error) {
	disks, err := r.Find(q.Map(), r.Name)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	d := &Drained{Name: r.Name}
	if r.Cancel {
		if d.Epoch, err = q.CancelDrain(ctx, disks); err != nil {
			return nil, err
		}
		_, err = fmt.Fprintf(out, "The drain is stopped: %s keeps the data that it still has. Data that has finished moving stays on the other disks;\n"+
			"`ashlar plan` spreads it evenly again.\n", d.Name)
		return d, err
	}
	if d.Drain, d.Epoch, err = q.Drain(ctx, disks, r.AcceptLess); err != nil {
		return nil, err
	}
	fmt.Fprint(out, picture(d.Drain))
	if d.Epoch == 0 {
		return d, exit.With(exit.Rejected, d.rejection())
	}
	if d.Safe, err = awaitEmpty(ctx, q.Client, d.Epoch, disks, r.Wait, bar); err == nil && d.Safe && r.Hosts {
		err = sameDisks(disks, func() ([]topology.DiskNum, error) {
			if err := q.Refresh(ctx); err != nil {
				return nil, err
			}
			return r.Find(q.Map(), r.Name)
		})
	}
	if !r.Hosts {
		if err := q.Refresh(ctx); err != nil && d.Safe { // or the successor could be called safe to pull
			return nil, err
		}
		fmt.Fprint(out, d.followRename(q.Map().Disks[disks[0]].Name))
	}
	text := d.Name + " is empty: safe to pull.\n"
	switch {
	case errors.Is(err, errNotDraining):
		return nil, exit.Errorf(exit.Rejected, "%s is not empty, do not pull it: %w; run the drain again to empty it", d.Name, err)
	case err != nil:
		return nil, err
	case !d.Safe:
		text = "Its data goes to other disks now. Do not pull it yet.\nNext:  ashlar moves\n"
	case r.Hosts:
		text += metadataText(q.Map(), disks)
	}
	_, err = io.WriteString(out, text)
	return d, err
}

// followRename takes the disk's present name, and describes a change: a drained disk gives its name to its successor.
func (d *Drained) followRename(name string) string {
	if name == d.Name {
		return ""
	}
	text := fmt.Sprintf("%s was replaced: use the name '%s' for the old disk from now on.\n", d.Name, name)
	d.Name = name
	return text
}

// rejection says why the drain was not started, and the remedy.
func (d *Drained) rejection() error {
	if d.Refused != "" {
		return fmt.Errorf("%s is not drained: %s; add disks or free space first", d.Name, d.Refused)
	}
	return fmt.Errorf("%s is not drained: the cluster would survive less without it; --accept-less-redundancy does it all the same", d.Name)
}

// picture describes the cost of the drain, and the cluster after it.
func picture(d plan.Drain) string {
	var b strings.Builder
	if d.Seats == 0 {
		return ""
	}
	row := func(what, now, after string) {
		if now != after {
			now += ", then " + after
		}
		fmt.Fprintf(&b, "  %-10s %s\n", what, now)
	}
	row("usable", ashlar.FormatSize(d.UsableBytes.Now), ashlar.FormatSize(d.UsableBytes.After))
	row("survives", Survives(d.Survives.Now), Survives(d.Survives.After))
	renderDuring(&b, d.During)
	RenderCost(&b, d.Cost)
	fmt.Fprintf(&b, "  fullest    %s will be %d %% full\n", d.Fullest, d.FullestPercent)
	return b.String()
}

var errNotDraining = errors.New("the drain was cancelled, or its disks have changed")

// notEmpty returns the disks that may not be pulled yet. Only a disk that is listed as safe
// is safe: one that is not listed is no longer being drained.
func notEmpty(m plan.Moves, disks []topology.DiskNum) (rest []plan.Rest, err error) {
	for _, n := range disks {
		i := slices.IndexFunc(m.Drained, func(r plan.Rest) bool { return r.Num == n })
		if i < 0 {
			return nil, errNotDraining
		}
		if !m.Drained[i].Safe {
			rest = append(rest, m.Drained[i])
		}
	}
	return rest, nil
}

// sameDisks checks that a name covers no disk that was added during the drain.
func sameDisks(drained []topology.DiskNum, current func() ([]topology.DiskNum, error)) error {
	now, err := current()
	if err == nil && slices.ContainsFunc(now, func(n topology.DiskNum) bool { return !slices.Contains(drained, n) }) {
		return errNotDraining
	}
	return err
}

// metadataText tells of replicas of metadata shards on the hosts of some disks.
func metadataText(m *topology.Map, disks []topology.DiskNum) string {
	hosts, replicas, crowded, needed := map[ashlar.HostID]bool{}, 0, false, false
	for _, n := range disks {
		hosts[m.Disks[n].Host] = true
	}
	for i := range m.Shards {
		here := 0
		for _, r := range m.Shards[i].Replicas {
			if hosts[r.Host] {
				here++
			}
		}
		replicas += here
		needed = needed || here > 0 && len(m.Shards[i].Replicas) < topology.ShardReplicas
		crowded = crowded || here > (len(m.Shards[i].Replicas)-1)/2
	}
	switch {
	case replicas == 0:
		return ""
	case needed:
		return fmt.Sprintf("Do not switch it off or erase its state directory: it has %s of metadata shards that cannot work without it.\n"+
			"Add hosts first, until `ashlar shard list` shows three replicas of each shard.\n", ui.Count(replicas, "replica"))
	case crowded:
		return fmt.Sprintf("Metadata is still there, in %s. Switch the hosts off one by one, each when `ashlar status` says that the last is not missed.\n", ui.Count(replicas, "replica"))
	}
	return fmt.Sprintf("Metadata is still there, in %s. It gets other hosts when this is switched off.\n", ui.Count(replicas, "replica"))
}

const emptyPoll = 500 * time.Millisecond

// awaitEmpty reports whether the disks of the drain that began in an epoch may be pulled; if
// told so it waits until they may.
func awaitEmpty(ctx context.Context, c *placement.Client, began ashlar.Epoch, disks []topology.DiskNum, wait bool, bar *ui.Progress) (bool, error) {
	defer bar.Clear()
	for {
		m, err := moving(ctx, c)
		if err == nil && m.Epoch >= began {
			switch rest, err := notEmpty(m, disks); {
			case len(rest) == 0 || !wait:
				return len(rest) == 0 && err == nil, err
			case m.Progress != nil:
				showMoves(bar, *m.Progress)
			default:
				bar.Set(0, 0, "%s: %s", rest[0].Disk, restText(rest[0]))
			}
		} else if !wait {
			return false, err
		}
		if err := ashlar.Sleep(ctx, emptyPoll); err != nil {
			return false, err
		}
	}
}
