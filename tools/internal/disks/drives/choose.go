package drives

// How "ashlar disk replace" finds the new drive.

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/diskmgr"
	"ashlar/diskmgr/probe"
	"ashlar/placement/topology"
)

type candidate struct {
	diskmgr.Found
	// guessed: it is outside "disks", or a directory whose file system may not be mounted.
	guessed bool
	// caution says why it may hold data.
	caution string
	// named: the operator has chosen it.
	named bool
}

// chooseDrive returns the named device, or finds one. Bay is that of the old disk.
func (c *Claim) chooseDrive(ctx context.Context, m *topology.Map, old topology.DiskNum, bay string, named []string) (candidate, error) {
	if len(named) == 1 {
		return candidate{Found: examine(ctx, named[0], m.Cluster), named: true}, nil
	}
	if c.Erase != "" {
		return candidate{}, errors.New("--accept-erasure goes with a DEVICE that you name")
	}
	places, _, err := Places(c.Config.Disks)
	if err != nil {
		return candidate{}, orNameDevice(err)
	}
	all := candidates(m, old, diskmgr.Examine(ctx, places, m.Cluster))
	if len(all) == 0 && c.ConfigFile != "" {
		others, _ := diskmgr.Places([]string{diskmgr.Auto})
		others = slices.DeleteFunc(others, func(path string) bool { return among(places, path) })
		all = candidates(m, old, diskmgr.Examine(ctx, others, m.Cluster))
		for i := range all {
			all[i].guessed = true
		}
	}
	for i := range all {
		all[i].caution = Caution(all[i].Found) // also at a path in "disks", which was listed for the old drive
	}
	return choose(all, bay)
}

// candidates returns what could take the place of a disk.
func candidates(m *topology.Map, old topology.DiskNum, found []diskmgr.Found) (all []candidate) {
	for _, f := range found {
		switch path := f.Device.Path; {
		case succeeds(m, old, f):
			return []candidate{{Found: f}}
		case slices.ContainsFunc(all, func(c candidate) bool { return probe.SameDrive(c.Device, f.Device) }):
		case f.State == diskmgr.Blank:
			all = append(all, candidate{Found: f})
		case diskmgr.InDirectory(path) && Missing(path) && !Missing(filepath.Dir(path)):
			all = append(all, candidate{Found: f, guessed: true})
		}
	}
	return all
}

// succeeds reports whether an earlier run has claimed a device in the place of a disk.
func succeeds(m *topology.Map, old topology.DiskNum, f diskmgr.Found) bool {
	if f.State != diskmgr.Ours || f.Label.Name != m.Disks[old].Name {
		return false
	}
	d, n := m.DiskByID(f.Label.Disk)
	return d == nil || n > old && !d.Replaced()
}

func choose(all []candidate, bay string) (candidate, error) {
	inBay := slices.DeleteFunc(slices.Clone(all), func(c candidate) bool { return bay == "" || c.Device.Slot != bay })
	switch {
	case len(all) == 0:
		return candidate{}, errors.New("there is no blank device: `ashlar disk list --all` shows all devices, and why they cannot be used")
	case len(all) == 1:
		return all[0], nil
	case len(inBay) == 1:
		return inBay[0], nil
	}
	var paths []string
	for _, c := range all {
		path := shownPath(c.Device.Path)
		if c.caution != "" {
			path += " (" + c.caution + ", and may hold data)"
		}
		paths = append(paths, path)
	}
	return candidate{}, fmt.Errorf("%d devices are blank: name one of %s", len(all), strings.Join(paths, ", "))
}

// shownPath names the disk file of a directory as the operator does.
func shownPath(path string) string {
	if diskmgr.InDirectory(path) {
		return filepath.Dir(path)
	}
	return path
}
