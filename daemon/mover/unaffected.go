package mover

import (
	"slices"

	"ashlar/placement/topology"
)

// unaffected reports whether a disk keeps its position through a change of its group, and takes part in no fill.
// The change then displaces none of its pieces. Visiting such disks would read their entire indexes, all at once,
// whenever a rebuild begins or ends. What a change leaves that was undone between the two maps waits for Seen.
func unaffected(was, is *topology.Group, n topology.DiskNum) bool {
	position := slices.Index(was.Disks, n)
	if position < 0 || len(was.Disks) != len(is.Disks) || is.Disks[position] != n {
		return false
	}
	involves := func(f topology.Fill) bool { return f.From == n || int(f.Position) == position }
	return !slices.ContainsFunc(was.Fills, involves) && !slices.ContainsFunc(is.Fills, involves)
}
