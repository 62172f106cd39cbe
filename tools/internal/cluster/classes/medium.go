package classes

import (
	"context"
	"io"
	"slices"
	"strings"

	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/rebalance"
)

// DiskMedium is an entry of `ashlar disk medium --json`.
type DiskMedium struct {
	Disk string `json:"disk"`
	// Medium is ssd, hdd or unknown.
	Medium string `json:"medium"`
	Set    bool   `json:"set_by_operator"`
}

// Media is a list of disks, sorted by name.
type Media []DiskMedium

// DiskMedia lists the named disks and those of the named hosts, or all. With set, it first gives
// them that medium. Q has the map of a formed cluster.
func DiskMedia(ctx context.Context, q *connect.Quorum, names []string, set *topology.Medium, acceptLess bool) (all Media, err error) {
	var disks []topology.DiskNum
	for _, name := range names {
		find := rebalance.HostDisks
		if strings.Contains(name, "/") {
			find = rebalance.DiskNamed
		}
		some, err := find(q.Map(), name)
		if err != nil {
			return nil, exit.With(exit.Usage, err)
		}
		disks = append(disks, some...)
	}
	if set != nil {
		epoch, err := q.SetMedium(ctx, disks, *set, acceptLess)
		if err == nil {
			err = q.Since(ctx, epoch)
		}
		if err != nil {
			return nil, exit.ByKind(err)
		}
	}
	m := q.Map()
	for n, d := range m.Disks {
		if m.Host(d.Host) != nil && (len(disks) == 0 || slices.Contains(disks, topology.DiskNum(n))) {
			all = append(all, DiskMedium{d.Name, strings.Replace(d.Medium.String(), "any", "unknown", 1), d.MediumSet})
		}
	}
	slices.SortFunc(all, func(a, b DiskMedium) int { return strings.Compare(a.Disk, b.Disk) })
	return all, nil
}

// Render prints it for people.
func (all Media) Render(w io.Writer) error {
	t := ui.NewTable(w)
	t.Line("DISK\tMEDIUM\tSOURCE")
	for _, d := range all {
		source := "host"
		if d.Set {
			source = "operator"
		}
		t.Line("%s\t%s\t%s", d.Disk, d.Medium, source)
	}
	return t.Flush()
}
