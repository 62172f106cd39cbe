package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/probe"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/disks/drives"
)

// Disk is one that the operator agreed to. Paths may change with a reboot; the rest does not.
type Disk struct {
	Path   string `json:"path"`
	Serial string `json:"serial,omitempty"`
	Bytes  int64  `json:"bytes"`
	// Mount is the mount point of a directory, whose file is created when it is claimed.
	Mount string `json:"mount,omitempty"`
}

// Index finds the disk at its path, or at another if its serial number is unique. It is -1 otherwise.
func (d Disk) Index(found []diskmgr.Found) int {
	var alike []int
	for i, f := range found {
		if f.Device.Serial != d.Serial || f.Device.Bytes != d.Bytes {
			continue
		}
		if f.Device.Path == d.Path {
			return i
		}
		alike = append(alike, i)
	}
	if d.Serial == "" || len(alike) != 1 {
		return -1
	}
	return alike[0]
}

// ChooseDisks lists the devices and records the blank ones. It returns how many others belong
// to the cluster already.
func (r *Installer) ChooseDisks(ctx context.Context, cluster ashlar.ClusterID) (owned int, err error) {
	found, err := r.devices(ctx, r.Options.Disks, cluster)
	if err != nil {
		return 0, err
	}
	mounts, err := r.proposeDirectories(found)
	if err != nil {
		return 0, err
	}
	paths, named := diskmgr.Places(r.Options.Disks)
	var unknown []diskmgr.Found
	for _, path := range paths {
		i := slices.IndexFunc(found, func(f diskmgr.Found) bool { return f.Device.Path == drives.Resolve(path) })
		switch _, proposed := mounts[drives.Resolve(path)]; {
		case !named[path], proposed:
		case i < 0 && IsBlockDevice(drives.Resolve(path)):
			return 0, invalid("--disk %s cannot be used: %s", path, diskmgr.Examine(ctx, []string{path}, cluster)[0].Why)
		case i < 0:
			return 0, invalid("--disk %s: this server has no such disk. Name an entire disk, which `ashlar disk list --all` shows, or a directory that exists", path)
		case found[i].State != diskmgr.Blank && found[i].State != diskmgr.Ours:
			return 0, denied("--disk %s is not blank, and setup claims blank disks only: %s", path, found[i].Why)
		case r.NeedsConsent(found[i]) != "":
			unknown = append(unknown, found[i])
		}
	}
	if err := r.checkErasure(found, unknown); err != nil {
		return 0, err
	}
	// A disk that may hold data needs a name or a pattern. "auto" matches every disk, and is neither.
	chosen, _ := diskmgr.Places(slices.DeleteFunc(slices.Clone(r.Options.Disks), func(p string) bool { return p == diskmgr.Auto }))
	var taken []string
	for _, f := range found {
		if f.State == diskmgr.Ours {
			taken = append(taken, f.Device.Path)
		}
	}
	kept := map[ashlar.DiskID]bool{}
	table, labelled := ui.NewTable(r.Out), false
	table.Line("DEVICE\tSIZE\tMODEL\tSERIAL\tSTATE")
	for _, f := range found {
		d, state := f.Device, "blank"
		leadsHere := func(path string) bool { return drives.Resolve(path) == d.Path }
		if len(r.Options.Disks) > 0 && !slices.ContainsFunc(paths, leadsHere) {
			continue
		}
		switch {
		case f.State == diskmgr.Ours && kept[f.Label.Disk]:
			state = "a second path or a clone: " + f.Why
		case f.State == diskmgr.Ours:
			owned, state = owned+1, "kept: "+f.Why
			kept[f.Label.Disk] = true
		case f.State != diskmgr.Blank:
			labelled, state = labelled || f.State == diskmgr.Foreign, "not used: "+f.Why
		case slices.ContainsFunc(found, func(o diskmgr.Found) bool {
			return probe.SameDrive(d, o.Device) && slices.Contains(taken, o.Device.Path)
		}):
			state = "a second path to a drive above"
		case r.NeedsConsent(f) != "":
			state = "not used: it " + drives.UnknownContent(f) + "; to overwrite it, add --accept-erasure " + ui.ShellWord(diskmgr.ConsentName(d))
		default:
			why := drives.Caution(f)
			if why != "" && !slices.ContainsFunc(chosen, leadsHere) && !r.acceptsErasure(f) {
				state = "not used: it " + why + "; name it with --disk"
				break
			}
			if other := drives.SharedWith(d.Path, taken); other != "" {
				if slices.ContainsFunc(paths, func(path string) bool { return named[path] && leadsHere(path) }) {
					return 0, denied("%s: name only one of them", drives.OneDrive(d.Path, other))
				}
				state = "not used: " + drives.OneDrive(d.Path, other)
				break
			}
			taken = append(taken, d.Path)
			if why != "" {
				state = "will be overwritten; it " + why
			}
			r.Record.Unclaimed = append(r.Record.Unclaimed, Disk{d.Path, d.Serial, d.Bytes, mounts[d.Path]})
		}
		table.Line("%s\t%.1f GB\t%s\t%s\t%s", d.Path, float64(d.Bytes)/1e9, d.Model, d.Serial, state)
	}
	table.Line("")
	if err := table.Flush(); err != nil {
		return 0, err
	}
	usable := owned+len(r.Record.Unclaimed) > 0
	// After a reinstallation, an empty cluster on a spare disk would take the place of the real one.
	if labelled && (!usable || r.Options.Join == "") {
		return 0, denied("this server has disks of an Ashlar cluster: %s. To set up another cluster beside them, name blank disks with --disk", recoverCommands)
	}
	if usable {
		return owned, nil
	}
	return 0, denied("this server has no blank disk: add one, or erase one whose data you do not need. Or name a directory with --disk")
}

// NeedsConsent describes a device's unknown content, unless the operator has accepted its erasure.
func (r *Installer) NeedsConsent(f diskmgr.Found) string {
	if r.acceptsErasure(f) {
		return ""
	}
	return drives.UnknownContent(f)
}

func (r *Installer) acceptsErasure(f diskmgr.Found) bool {
	return slices.ContainsFunc(r.Options.AcceptErasure, func(name string) bool { return hasName(f, name) })
}

func hasName(f diskmgr.Found, name string) bool {
	return name == diskmgr.ConsentName(f.Device) || filepath.IsAbs(name) && drives.Resolve(name) == f.Device.Path
}

// checkErasure rejects a consent that names no device, and named devices with unknown content that lack one.
func (r *Installer) checkErasure(found, unknown []diskmgr.Found) error {
	for _, name := range r.Options.AcceptErasure {
		if !slices.ContainsFunc(found, func(f diskmgr.Found) bool { return hasName(f, name) }) {
			return invalid("cannot accept the erasure of %q: no disk has that serial number or path", name)
		}
	}
	var reasons, names []string
	for _, f := range unknown {
		reasons, names = append(reasons, f.Device.Path+" "+drives.UnknownContent(f)), append(names, diskmgr.ConsentName(f.Device))
	}
	if names == nil {
		return nil
	}
	return denied("%s. That may be data, so nothing was changed. To overwrite it, add --accept-erasure %s",
		strings.Join(reasons, "; "), ui.ShellWord(strings.Join(slices.Concat(r.Options.AcceptErasure, names), ",")))
}

const linkDir = drives.LinkDir

// configuredDisks is the value of "disks" in daemon.toml. A device is named by a link that
// survives a reboot, if it has one in the directory links.
func (r *Installer) configuredDisks(links string) []string {
	if len(r.Record.Patterns) == 0 {
		return []string{diskmgr.Auto}
	}
	var all []string
	add := func(entries []string) {
		all = append(all, slices.DeleteFunc(entries, func(entry string) bool { return slices.Contains(all, entry) })...)
	}
	for _, pattern := range r.Record.Patterns {
		if abs, err := filepath.Abs(pattern); err == nil && pattern != diskmgr.Auto {
			pattern = abs
		}
		if file := drives.Resolve(pattern); diskmgr.InDirectory(file) && !Exists(file) && r.Record.Recovery == nil &&
			!slices.ContainsFunc(r.Record.Unclaimed, func(d Disk) bool { return d.Path == file }) {
			continue // it shares the file system of another
		}
		add(drives.Entries(links, drives.Paths(pattern)))
		for _, d := range r.Record.Unclaimed { // after a reboot, /dev/sd[b-e] may miss some
			if matches, _ := filepath.Match(pattern, d.Path); matches {
				add(slices.DeleteFunc(drives.Entries(links, drives.Paths(d.Path)), func(entry string) bool { return entry == d.Path }))
			}
		}
	}
	return all
}

// ClaimDisks measures and labels the agreed disks, all at once.
func (r *Installer) ClaimDisks(ctx context.Context) error {
	if len(r.Record.Unclaimed) == 0 {
		return nil
	}
	m, err := r.ClusterMap(ctx)
	if err != nil {
		return err
	}
	files, err := r.createDiskFiles()
	if err != nil {
		return err
	}
	found, err := r.devices(ctx, append(files, r.Record.Patterns...), m.Cluster)
	if err != nil {
		return err
	}
	var labels []string
	for _, f := range found {
		if f.State == diskmgr.Ours {
			labels = append(labels, f.Label.Name)
		}
	}
	number := drives.LastNumber(r.Record.Name, m, labels)
	if r.Options.Measure > 0 && len(files) < len(r.Record.Unclaimed) {
		r.Say("Claiming %s; the measurement takes %v.", ui.Count(len(r.Record.Unclaimed), "disk"), r.Options.Measure)
	}
	errs := make([]error, len(r.Record.Unclaimed))
	labelled := make([]label.Label, len(r.Record.Unclaimed))
	var all sync.WaitGroup
	for i, d := range r.Record.Unclaimed {
		at := d.Index(found)
		switch {
		case at < 0:
			errs[i] = denied("%s is no longer the disk that was agreed: put it back, or delete its entry in %s", d.Path, r.ConfigPath(RecordFile))
		case found[at].State == diskmgr.Ours:
			errs[i] = r.giveDisk(ctx, found[at].Device.Path)
		default:
			number++
			name := fmt.Sprintf("%s/d%02d", r.Record.Name, number)
			all.Go(func() { labelled[i], errs[i] = r.Claim(ctx, m, found[at].Device.Path, name) })
		}
	}
	all.Wait()
	for _, l := range labelled {
		if !l.Baseline.Measured.IsZero() {
			r.Say("  %s  %s", l.Name, drives.DescribeBaseline(l.Baseline))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	r.Record.Unclaimed, r.Record.Plan.ID = nil, m.Cluster
	return r.SaveRecord()
}

// Claim gives no consent to destroy anything, so the device is checked again while it is held.
func (r *Installer) Claim(ctx context.Context, m *topology.Map, path, name string) (label.Label, error) {
	d, err := diskmgr.Claim(ctx, path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: name, Measure: r.Options.Measure})
	if err != nil {
		return label.Label{}, fmt.Errorf("%w\nTo continue without %s, delete its entry in %s", err, path, r.ConfigPath(RecordFile))
	}
	// The udev rule does the same, but the daemon must not start with only some of its disks.
	return d.Label(), errors.Join(d.Close(), r.giveDisk(ctx, path))
}

// IsBlockDevice does not follow links.
func IsBlockDevice(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().Type() == os.ModeDevice
}
