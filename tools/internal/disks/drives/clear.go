package drives

import (
	"context"
	"fmt"
	"io"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/rebalance"
)

// Cleared is the result of Clear. Fields are only ever added.
type Cleared struct {
	Disk  string       `json:"disk"`
	Epoch ashlar.Epoch `json:"epoch"`
	// Dismissed is set if the disk has left the cluster.
	Dismissed  bool `json:"dismissed"`
	InService  bool `json:"in_service"`
	DrainEnded bool `json:"drain_ended"`
}

// Clear clears the errors of a disk of any host. Q has the map of a formed cluster.
func Clear(ctx context.Context, q *connect.Quorum, name string) (*Cleared, error) {
	before := q.Map()
	disks, err := rebalance.DiskNamed(before, name)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	n := disks[0]
	epoch, err := q.ClearDisk(ctx, n)
	if err != nil {
		return nil, exit.ByKind(err)
	}
	m, err := q.Await(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch })
	if err != nil {
		return nil, err
	}
	d := &m.Disks[n]
	return &Cleared{Disk: name, Epoch: epoch, Dismissed: m.Host(d.Host) == nil, InService: m.Live(n), DrainEnded: before.Disks[n].Drain && !d.Drain}, nil
}

// Render prints the result for people.
func (c *Cleared) Render(out io.Writer) error {
	format := "The errors of %s are cleared.\n"
	switch {
	case c.Dismissed:
		format = "%s is dismissed: the cluster continues without it.\n"
	case !c.InService:
		format = "The errors of %s are cleared. It is out of service, and returns if its daemon finds that it works.\n" +
			"Errors that it has not reported yet need another clear then.\nNext:  ashlar status\n"
	case c.DrainEnded:
		format = "The errors of %s are cleared, and its drain has ended.\nNext:  ashlar plan\n"
	}
	_, err := fmt.Fprintf(out, format, c.Disk)
	return err
}
