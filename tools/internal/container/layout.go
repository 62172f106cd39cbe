package container

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

// disksInUse is a digest of the disks that have a position in a placement group, or "" if none has.
func disksInUse(m *topology.Map) string {
	if m == nil || len(m.Groups) == 0 {
		return ""
	}
	used := map[topology.DiskNum]bool{}
	for _, g := range m.Groups {
		for _, n := range g.Disks {
			used[n] = true
		}
	}
	var ids []string
	for i, d := range m.Disks {
		if used[topology.DiskNum(i)] {
			ids = append(ids, d.ID.String())
		}
	}
	slices.Sort(ids)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(ids, " "))))
}

// disksInUse prefers what an interrupted restore has noted, because that may have replaced the quorum.
func (s survey) disksInUse() string {
	for _, c := range s.held {
		if c.Hold.Disks != "" {
			return c.Hold.Disks
		}
	}
	return disksInUse(s.m)
}

// changesSince describes how the store's hosts and disks differ from those in a backup's map.
func (s survey) changesSince(saved *topology.Map) (changes []string) {
	var present, added, removed []string
	for _, c := range s.all {
		name := hostName(c.peer)
		present = append(present, name)
		if !slices.ContainsFunc(saved.Hosts, func(h topology.Host) bool { return h.Name == name }) {
			added = append(added, name)
		}
	}
	for _, h := range saved.Hosts {
		if h.State != topology.HostOut && !slices.Contains(present, h.Name) {
			removed = append(removed, h.Name)
		}
	}
	if s.all[0].peer != loopback { // a single container has no DNS name
		if len(added) > 0 {
			changes = append(changes, "the store has gained "+ui.Some(added))
		}
		if len(removed) > 0 {
			changes = append(changes, "the store no longer has "+ui.Some(removed))
		}
	}
	if now := s.disksInUse(); now != "" && now != disksInUse(saved) || s.m != nil && groupsMoved(saved, s.m) {
		changes = append(changes, "data has moved to other disks")
	}
	return changes
}

// groupsMoved finds a rebalance among the same disks. It cannot compare maps with different groups.
func groupsMoved(saved, now *topology.Map) bool {
	sameDisk := func(a, b topology.DiskNum) bool {
		if int(a) >= len(saved.Disks) || int(b) >= len(now.Disks) {
			return a == b
		}
		return saved.Disks[a].ID == now.Disks[b].ID
	}
	sameDisks := func(a, b topology.Group) bool { return slices.EqualFunc(a.Disks, b.Disks, sameDisk) }
	return len(saved.Groups) == len(now.Groups) && !slices.EqualFunc(saved.Groups, now.Groups, sameDisks)
}

// checkDisksKnown is the comparison for a single container that does not run, and so has no map.
func (c *container) checkDisksKnown(ctx context.Context, saved *topology.Map) error {
	found, err := c.Devices(ctx, saved.Cluster)
	if err != nil {
		return err
	}
	var added []string
	for _, f := range found {
		if !isOurs(f) {
			continue
		}
		if known, _ := saved.DiskByID(f.Label.Disk); known == nil {
			added = append(added, f.Device.Path)
		}
	}
	if len(added) > 0 {
		return rejectMovedData([]string{"the store has gained " + ui.Some(added)})
	}
	return nil
}

func rejectMovedData(changes []string) error {
	return denied("nothing was changed, because objects could be unreadable after this restore. Since the backup, %s.\n"+
		"Restore a later backup. For lost metadata use `ashlar recover`, and for deleted objects `ashlar undelete`. "+
		"--accept-moved-data restores this one regardless", strings.Join(changes, ", and "))
}
