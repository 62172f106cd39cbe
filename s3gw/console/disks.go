package console

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// diskRowsMax bounds the rows of the page of all servers. A larger cluster shows only its faulty disks there.
const diskRowsMax = 200

// disksPage is what `ashlar disk status` prints, by server.
type disksPage struct {
	// Host is the only server that is shown, or empty.
	Host   string
	Counts string
	Status health.Status
	// Servers have rows, and Others only a link. Both begin with the gravest fault.
	Servers, Others []server
	Old             string
}

type server struct {
	Name, Zone, Rack, Counts string
	Faulty                   bool
	Rows                     []diskRow
	// More says that some of its disks are left out.
	More bool
}

type diskRow struct {
	*health.DiskRow
	Text health.DiskCells
}

// Tone is the class of the row's badge.
func (r diskRow) Tone() string {
	switch {
	case disk{r.Disk}.Away():
		return "bad"
	case r.Faulty:
		return "fair"
	case r.Code == "":
		return "good"
	}
	return ""
}

func (c *Console) disks(r *http.Request) (any, error) {
	hosts, old, err := c.hosts(r)
	if err != nil {
		return nil, err
	}
	page := &disksPage{Host: r.URL.Query().Get("host"), Old: old}
	if page.Host != "" {
		at := slices.IndexFunc(hosts, func(h health.Host) bool { return h.Name == page.Host })
		if at < 0 {
			return nil, ashlar.E("console: disks", page.Host, ashlar.NotFound, errors.New("the cluster has no such host"))
		}
		hosts = hosts[at : at+1]
	}
	if old == "" {
		if page.Status, err = c.Cluster.Status(r.Context()); err != nil {
			return nil, err
		}
	}
	page.fill(health.NewDiskTable(hosts, page.Status.Moves), c.Clock())
	return page, nil
}

func (p *disksPage) fill(table health.DiskTable, now time.Time) {
	p.Counts = table.Counts()
	all, rows := p.Host != "" || len(table) <= diskRowsMax, 0
	for _, disks := range table.GroupBy(func(d *health.DiskRow) string { return d.Host }) {
		s := server{Name: disks[0].Host, Zone: disks[0].Zone, Rack: disks[0].Rack, Faulty: disks[0].Faulty, Counts: disks.Counts()}
		for i := range disks {
			if d := &disks[i]; all || d.StandsOut() && rows < diskRowsMax {
				s.Rows = append(s.Rows, diskRow{d, d.Cells(p.Status.Moves, now)})
				rows++
			}
		}
		s.More = len(s.Rows) < len(disks)
		if len(s.Rows) > 0 {
			p.Servers = append(p.Servers, s)
		} else {
			p.Others = append(p.Others, s)
		}
	}
}
