// Package diskstatus is "ashlar disk status" and "ashlar scrub": the commands for the disks of all hosts.
//
// They call only the placement quorum, so a host that is offline delays nothing. The rows and their
// order come from placement/health, as those of the console do. This package selects them, and folds
// a long table so that it fits a screen. It opens no device; package drives does that.
package diskstatus

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"ashlar/placement/health"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

const (
	// A table of more than rowsMax disks is folded to faultyMax of them, and groupsMax lines for the others.
	rowsMax, faultyMax, groupsMax = 48, 16, 12
	// detailsMax bounds the explanations below a folded table.
	detailsMax = 8
)

// Report is the result of Read. Fields are only ever added.
type Report struct {
	Time   time.Time      `json:"time"`
	Health health.Verdict `json:"health"`
	// AsOf is empty unless the placement quorum has no leader.
	AsOf  string           `json:"as_of,omitempty"`
	Moves *health.Progress `json:"moves,omitempty"`
	Disks health.DiskTable `json:"disks"`
	// Rejected are the devices that hosts cannot use, each as "host: reason".
	Rejected []string `json:"rejected_devices,omitempty"`

	status   health.Status
	unfolded bool
}

// Read reports the named hosts and disks, or all. Only the latter are folded, unless all is set.
func Read(ctx context.Context, q *connect.Quorum, names []string, all bool) (*Report, error) {
	st, err := q.RecentStatus(ctx)
	if err != nil {
		return nil, err
	}
	var hosts []health.Host
	if st.AsOf == "" {
		hosts, err = q.Client.Hosts(ctx)
	} else {
		err = q.Refresh(ctx)
		if q.Map() != nil {
			hosts, err = health.Hosts(q.Map(), health.Facts{}), nil
		}
	}
	if err != nil {
		return nil, err
	}
	return newReport(st, hosts, names, all)
}

func newReport(st health.Status, hosts []health.Host, names []string, all bool) (*Report, error) {
	r := &Report{Time: time.Now(), Health: st.Verdict, AsOf: st.AsOf, Moves: st.Moves, status: st, unfolded: all || len(names) > 0}
	wanted := func(name string) bool { return len(names) == 0 || slices.Contains(names, name) }
	r.Disks = slices.DeleteFunc(health.NewDiskTable(hosts, st.Moves), func(d health.DiskRow) bool { return !wanted(d.Name) && !wanted(d.Host) })
	var hostNames []string
	for _, h := range hosts {
		hostNames = append(hostNames, h.Name)
		if !wanted(h.Name) {
			continue
		}
		for _, why := range h.Refused {
			r.Rejected = append(r.Rejected, h.Name+": "+why)
		}
	}
	for _, name := range names {
		if !slices.Contains(hostNames, name) && !slices.ContainsFunc(r.Disks, func(d health.DiskRow) bool { return d.Name == name }) {
			return nil, exit.Errorf(exit.Usage, "no host or disk %q: the hosts are %s, and a disk is named HOST/d01", name, ui.Some(hostNames))
		}
	}
	return r, nil
}

// Render prints the report for people.
func (r *Report) Render(out io.Writer) error {
	w := ui.NewTable(out)
	w.Line("%s   %s", r.Health, r.Disks.Counts())
	if r.AsOf != "" {
		w.Line("  This is %s.", r.AsOf)
	}
	for _, l := range r.status.Lines() {
		if slices.Contains([]string{"Survives now", "Rebuilding", "Moving", "Verifying", "Scrub"}, l.Label) {
			w.Line("  %-14s %s", l.Label, l.Text)
		}
	}
	shown, folded := r.fold()
	r.printRows(w, shown)
	printGroups(w, folded)
	details := r.details(shown)
	if len(folded) > 0 {
		details = append(details[:min(len(details), detailsMax)], "For all rows and details, name a host, or add --all.")
	}
	if next := r.status.Next(); next != "" {
		details = append(details, "Next:  "+next)
	}
	for _, step := range r.status.Then() {
		details = append(details, "Then:  "+step.String())
	}
	for i, line := range details {
		if i == 0 {
			w.Line("")
		}
		w.Line("%s", line)
	}
	return w.Flush()
}

// fold keeps the first faulty disks of a long table.
func (r *Report) fold() (shown, folded health.DiskTable) {
	if r.unfolded || len(r.Disks) <= rowsMax {
		return r.Disks, nil
	}
	for _, d := range r.Disks {
		if d.StandsOut() && len(shown) < faultyMax {
			shown = append(shown, d)
		} else {
			folded = append(folded, d)
		}
	}
	return shown, folded
}

func (r *Report) details(shown health.DiskTable) (lines []string) {
	for _, code := range r.status.Codes {
		if code.Code == health.ScrubPaused {
			lines = append(lines, code.Summary)
		}
	}
	for _, d := range shown {
		if why := d.Details(); why != "" {
			lines = append(lines, d.Name+": "+why)
		}
	}
	for _, device := range r.Rejected {
		lines = append(lines, "A device is rejected on "+device)
	}
	return lines
}

func (r *Report) printRows(w *ui.Table, rows health.DiskTable) {
	if len(rows) > 0 {
		w.Line("\nDISK\tSTATE\tPLACE\tSERIAL\tSIZE\tUSED\tREAD\tWRITE\tCKSUM\tR/W/F ms\tSMART\tSCRUB\tREBUILD")
	}
	for _, d := range rows {
		c := d.Cells(r.Moves, r.Time)
		printCells(w, d.Name, d.Status, place(&d), d.Drive.Serial, health.Size(d.Bytes), c.Used, c.Read, c.Write, c.Checksum, c.Latency, c.Smart, c.Scrub, c.Rebuild)
	}
}

// place names the host only if the disk's name does not: a disk keeps its name on another host.
func place(d *health.DiskRow) string {
	text := d.Zone
	if d.Rack != d.Host {
		text += "/" + d.Rack
	}
	if !strings.HasPrefix(d.Name, d.Host+"/") {
		text += " host " + d.Host
	}
	if d.Drive.Slot != "" {
		text += " bay " + d.Drive.Slot
	}
	return text
}

func printCells(w *ui.Table, cells ...string) {
	args := make([]any, len(cells))
	for i, cell := range cells {
		args[i] = cmp.Or(cell, "–")
	}
	w.Line("%s"+strings.Repeat("\t%s", len(cells)-1), args...)
}

// printGroups prints a line for each of the first hosts, and one for the rest.
func printGroups(w *ui.Table, rows health.DiskTable) {
	if len(rows) > 0 {
		w.Line("\nHOST\tFULLEST\tREAD\tWRITE\tCKSUM\tDISKS NOT LISTED ABOVE")
	}
	hosts := rows.GroupBy(func(d *health.DiskRow) string { return d.Host })
	for i, disks := range hosts {
		if len(hosts) > groupsMax && (i == groupsMax-1 || !disks[0].Faulty) {
			printGroup(w, ui.Count(len(hosts)-i, "host"), slices.Concat(hosts[i:]...))
			return
		}
		printGroup(w, disks[0].Host, disks)
	}
}

func printGroup(w *ui.Table, name string, disks health.DiskTable) {
	var c health.DiskCells
	var fullest, read, write, checksum uint64
	for _, d := range disks {
		if !d.Current {
			continue
		}
		fullest = max(fullest, d.UsedBytes*100/max(d.Bytes, 1))
		c.Used = fmt.Sprintf("%d%%", fullest)
		read, write, checksum = read+d.Errors.Read, write+d.Errors.Write, checksum+d.Errors.Checksum
		c.Read, c.Write, c.Checksum = fmt.Sprint(read), fmt.Sprint(write), fmt.Sprint(checksum)
	}
	printCells(w, name, c.Used, c.Read, c.Write, c.Checksum, disks.Counts())
}
