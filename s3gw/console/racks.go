package console

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/health"
)

// racks is the page that shows hosts and disks by zone and rack.
type racks struct {
	Zones []zone
	// Unwell lists the unhealthy hosts and disks. More counts those that the list leaves out.
	Unwell      []part
	More        int
	Disks, Well int
	// Old says why there is only the last map, empty if the quorum responded.
	Old string
}

type zone struct {
	Name  string
	Racks []rack
}

type rack struct {
	Name  string
	Hosts []host
}

type host struct {
	health.Host
	Disks []disk
}

// disk is a disk as a page shows it.
type disk struct{ health.Disk }

// part is an unhealthy host or disk.
type part struct {
	Name, Word string
	Disk       bool
}

// unhealthyMax bounds the list above the picture.
const unhealthyMax = 24

// Short is the name of the disk on its host.
func (d disk) Short() string { return d.Name[strings.LastIndexByte(d.Name, '/')+1:] }

// Word describes the state of the disk.
func (d disk) Word() string { return word(d.Code) }

// word turns a health code of a disk or a host into a short label.
func word(code string) string {
	if code == "" {
		return "healthy"
	}
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(code, "DISK_"), "_", " "))
}

// Away reports whether the disk is offline although the cluster needs it.
func (d disk) Away() bool {
	return d.Code == health.DiskFailed || d.Code == health.HostDown || d.Code == health.HostOut
}

// UsedPercent is how full the disk is.
func (d disk) UsedPercent() uint64 { return share(d.UsedBytes, d.Bytes) }

// hosts asks the quorum for the hosts; without a response it reads the last map that the gateway has,
// which does not say how full disks are.
func (c *Console) hosts(r *http.Request) (all []health.Host, old string, err error) {
	all, err = c.Cluster.Hosts(r.Context())
	if m := c.Cluster.Map(); err != nil && m != nil {
		return health.Hosts(m, health.Facts{}), fmt.Sprintf("This is the last map that the gateway has, epoch %d: %v", m.Epoch, err), nil
	}
	return all, "", err
}

func (c *Console) racks(r *http.Request) (any, error) {
	all, old, err := c.hosts(r)
	if err != nil {
		return nil, err
	}
	page := &racks{Old: old}
	for _, h := range all { // by zone and rack
		page.add(h)
	}
	page.More = max(0, len(page.Unwell)-unhealthyMax)
	page.Unwell = page.Unwell[:min(len(page.Unwell), unhealthyMax)]
	return page, nil
}

func (p *racks) add(h health.Host) {
	if n := len(p.Zones); n == 0 || p.Zones[n-1].Name != h.Zone {
		p.Zones = append(p.Zones, zone{Name: h.Zone})
	}
	z := &p.Zones[len(p.Zones)-1]
	if n := len(z.Racks); n == 0 || z.Racks[n-1].Name != h.Rack {
		z.Racks = append(z.Racks, rack{Name: h.Rack})
	}
	one := host{Host: h}
	if h.State != "up" {
		p.Unwell = append(p.Unwell, part{Name: h.Name, Word: h.State})
	}
	if len(h.Refused) > 0 {
		p.Unwell = append(p.Unwell, part{Name: h.Name, Word: "devices rejected"})
	}
	for _, d := range h.Disks {
		shown := disk{d}
		p.Disks++
		switch s := d.Severity(); {
		case s == "", s == health.Notice && d.Code != health.DiskReplace: // that one is dead, or out of use
			p.Well++
		case h.State == "up":
			p.Unwell = append(p.Unwell, part{d.Name, shown.Word(), true})
		}
		one.Disks = append(one.Disks, shown)
	}
	last := &z.Racks[len(z.Racks)-1]
	last.Hosts = append(last.Hosts, one)
}

// diskPage is all that is known of one disk.
type diskPage struct {
	disk
	Host health.Host
	// Codes are those of the disk and of its host.
	Codes []health.Code
	Old   string
	// containers have no systemd.
	containers bool
}

func (c *Console) disk(r *http.Request) (any, error) {
	all, old, err := c.hosts(r)
	if err != nil {
		return nil, err
	}
	name := r.URL.Query().Get("name")
	for _, h := range all {
		at := slices.IndexFunc(h.Disks, func(d health.Disk) bool { return d.Name == name })
		if at < 0 {
			continue
		}
		page := diskPage{disk: disk{h.Disks[at]}, Host: h, Old: old}
		if st, err := c.Cluster.Status(r.Context()); err == nil { // otherwise Old says that the quorum does not respond
			page.containers = st.Containers
			page.Codes = slices.DeleteFunc(slices.Clone(st.Codes), func(c health.Code) bool { return c.Subject != name && c.Subject != h.Name })
		}
		return page, nil
	}
	return nil, ashlar.E("console: disk", name, ashlar.NotFound, errors.New("the cluster has no such disk"))
}

// Commands are what an operator may do about the disk.
func (p diskPage) Commands() []command {
	look := command{"List the host's devices, with their drive bays and SMART data", "ashlar disk list", p.Host.Name}
	showLog, showState, on := "journalctl -u ashlar-daemon", "systemctl status ashlar-daemon", p.Host.Name
	if p.containers {
		showLog, on = "kubectl logs "+p.Host.Name+"  # or: docker compose logs "+p.Host.Name, ""
		showState = showLog
	}
	switch p.Code {
	case health.DiskFailed, health.DiskReplace:
		return []command{{"Put a new drive in its place, once it is safe to pull", "ashlar disk replace " + p.Name, p.Host.Name},
			{"See why it failed", showLog, on}, look}
	case health.HostDown, health.HostOut:
		return []command{{"See why the host does not respond", showState, on}}
	case health.DiskBadSectors, health.DiskCorrupting, health.DiskSlow, health.DiskFlapping, health.DiskOverwritten:
		return []command{{"Install a new drive beside it, and move its data there", "ashlar disk replace " + p.Name, p.Host.Name},
			{"Keep it, after you have removed the cause", "ashlar disk clear " + p.Name, ""}, {"See its errors", showLog, on}, look}
	case health.DiskDraining:
		return []command{{"See how far that is", "ashlar moves", ""}, {"Let it keep the data that it still has", "ashlar disk drain " + p.Name + " --cancel", ""}, look}
	case health.DiskUnused:
		return []command{{"See what it would receive", "ashlar plan", ""}, look}
	}
	return []command{{"Drain it before you remove it", "ashlar disk drain " + p.Name, ""}, look}
}

// command is a line to type, on any machine that reaches the cluster if On is empty.
type command struct{ What, Line, On string }
