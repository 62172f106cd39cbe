package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// reassignFunc finds changes for one table, like layout.VacateExcept.
type reassignFunc func([]layout.Disk, [][]topology.DiskNum, layout.Pinned) ([]layout.Change, error)

// Vacate returns the changes that take all tables off disks that are not among places. A table
// that fails does not hold up the others: their changes come with the error.
func Vacate(m *topology.Map, places []layout.Disk, pinned layout.Pinned) ([]layout.Change, error) {
	stays := make([]bool, len(m.Disks))
	for _, d := range places {
		stays[d.Num] = true
	}
	return eachTable(m, places, pinned, placesOf, func(disks []layout.Disk, rows [][]topology.DiskNum, pinned layout.Pinned) ([]layout.Change, error) {
		for g, row := range rows {
			for i, n := range row {
				if !stays[n] && !pinned(ashlar.GroupID(g), i) {
					return layout.VacateExcept(disks, rows, pinned)
				}
			}
		}
		return nil, nil
	})
}

// Rebalance is Vacate with the changes of layout.Rebalance, and those that bring each table to
// its medium.
func Rebalance(m *topology.Map, places []layout.Disk, pinned layout.Pinned) ([]layout.Change, error) {
	return eachTable(m, places, pinned, func(m *topology.Map, t int, places []layout.Disk) []layout.Disk {
		return layout.OfMedium(m, places, m.Table(t).Medium)
	}, layout.RebalanceExcept)
}

// placesOf returns the places for a table. Disks of another medium keep the positions that they
// have, and get no more: only a plan moves those.
func placesOf(m *topology.Map, t int, places []layout.Disk) (all []layout.Disk) {
	medium, has := m.Table(t).Medium, make([]bool, len(m.Disks))
	for _, g := range m.View(t).Groups {
		for _, n := range g.Disks {
			has[n] = true
		}
	}
	for _, d := range places {
		if accepted := medium.Accepts(m.Disks[d.Num].Medium); accepted || has[d.Num] {
			d.Closed = d.Closed || !accepted
			all = append(all, d)
		}
	}
	return all
}

// violators returns a function that reports whether a group violates the zone rule, given the places.
func violators(m *topology.Map, places []layout.Disk) func(ashlar.GroupID) bool {
	var byTable []func([]topology.DiskNum) bool
	for t := range m.TableCount() {
		byTable = append(byTable, layout.Violates(placesOf(m, t, places), len(m.View(t).Groups[0].Disks)))
	}
	return func(g ashlar.GroupID) bool { return byTable[int(g)/m.TableLen()](m.Groups[g].Disks) }
}

func eachTable(m *topology.Map, places []layout.Disk, pinned layout.Pinned,
	choose func(*topology.Map, int, []layout.Disk) []layout.Disk, reassign reassignFunc) (all []layout.Change, failure error) {
	places = slices.Clone(places)
	for t := range m.TableCount() {
		first := ashlar.GroupID(t * m.TableLen())
		disks, rows := layout.WithLeaving(m, choose(m, t, places)), Table(m.View(t))
		changes, err := reassign(disks, rows, func(g ashlar.GroupID, position int) bool { return pinned(first+g, position) })
		changes = layout.KeepNearby(m, disks, rows, changes)
		if err != nil && len(m.Tables) > 0 {
			err = ashlar.E("placement: reseat", "", ashlar.KindOf(err), errors.New(describe(m.Table(t))+": "+Reason(err)))
		}
		failure = cmp.Or(failure, err)
		got := map[topology.DiskNum]int{}
		for _, c := range changes {
			c.Group += first
			all = append(all, c)
			got[c.To]++
		}
		for i := range places {
			if d := &places[i]; d.Spare > 0 {
				d.Spare = max(d.Spare-got[d.Num], 0)
				d.Closed = d.Closed || d.Spare == 0
			}
		}
	}
	return all, failure
}

// describe names a table in a message.
func describe(t topology.Table) string {
	name := "class " + t.Class
	if t.ForSmall {
		name = "small objects of " + name
	}
	if t.Medium != topology.MediumAny {
		name += fmt.Sprintf(" (%v)", t.Medium)
	}
	return name
}
