package simulation

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ashlar/placement/topology"
)

// Kind names a kind of event.
type Kind string

// kinds has each kind of event with its weight in the choice. Apply returns the targets, or ""
// if the event is not possible now or the cluster rejects it.
var kinds = []struct {
	kind   Kind
	weight int
	apply  func(*world, choice) string
}{
	{"disk-dies", 5, (*world).diskDies},
	{"disk-offline", 5, (*world).diskOffline},
	{"disk-hangs", 2, (*world).diskHangs},
	{"host-dies", 2, (*world).hostDies},
	{"host-offline", 4, (*world).hostOffline},
	{"host-hangs", 2, (*world).hostHangs},
	{"host-restarts", 2, (*world).hostRestarts},
	{"state-lost", 2, (*world).stateLost},
	{"zone-offline", 2, (*world).zoneOffline},
	{"partition", 2, (*world).partition},
	{"one-way-cut", 2, (*world).oneWayCut},
	{"gateway-cut", 1, (*world).gatewayCut},
	{"gateway-dies", 0, (*world).gatewayDies}, // see addGatewayDeath
	{"leader-lost", 2, (*world).leaderLost},
	{"lost-replies", 3, (*world).lostReplies},
	{"copies-dropped", 4, (*world).copiesDropped},
	{"disks-full", 3, (*world).disksFull},
	{"file-system-fills", 0, (*world).fileSystemFills}, // see addFullFileSystem
	{"class-fills", 0, (*world).classFills},            // see addFullClass
	{"journal-stalls", 5, (*world).journalStalls},
	{"state-full", 3, (*world).stateFull},
	{"recover-shard", 4, (*world).loseShard},
	{"snapshot", 0, (*world).makeSnapshot}, // see addSnapshots
	{"restore-snapshot", 0, (*world).restoreSnapshot},
	{"renew-disks", 0, (*world).renewDisks},
	{"state-rots", 2, (*world).stateRots},
	{"backup", 3, (*world).backUp},
	{"add-host", 2, (*world).growHost},
	{"add-disk", 2, (*world).growDisk},
	{"plan-apply", 3, (*world).planApply},
	{"drain-disk", 4, (*world).drainDisk},
	{"drain-host", 2, (*world).drainHost},
	{"drain-cancel", 2, (*world).drainCancel},
	{"pause", 3, (*world).pause},
	{"replace-disk", 2, (*world).replaceDisk},
	{"remove-host", 1, (*world).removeHost},
	{"double-groups", 2, (*world).doubleGroups},
	{"add-shards", 2, (*world).addShards},
	{"split-partition", 6, (*world).splitPartition},
	{"change-code", 3, (*world).changeCode},
	{"add-class", 2, (*world).addClass},
	{"rewrite", 3, (*world).rewriteCode},
	{"transition", 2, (*world).transition},
	{"expiry", 2, (*world).expiry},
	{"old-leader", 2, (*world).oldLeader},
	{"rotate-keys", 2, (*world).rotateKeys},
	{"move-shard", 1, (*world).moveShard},
	{"maintenance", 2, (*world).maintenance},
	{"declare-lost", 2, (*world).declareOfflineLost},
	{"quota", 0, (*world).limit}, // for these, see addRarePaths
	{"automatic-splits", 0, (*world).splitAutomatically},
	{"locks", 0, (*world).lockSome},
	{"revocation", 0, (*world).revocation},
	{"backup-killed", 0, (*world).backupKilled},
	{"device-rots", 0, (*world).deviceRots},
	{"check-interrupted", 0, (*world).checkInterrupted},
	{"merge-partition", 0, (*world).mergePartition},     // see addMerges
	{"blocks-unreadable", 0, (*world).blocksUnreadable}, // see addUnreadableBlocks
	{"compression", 0, (*world).switchCompression},      // for these, see addCompression
	{"compression-plan", 0, (*world).convert},
	{"batch-interrupted", 0, (*world).batchInterrupted}, // see addHardDisks
	{"hide-names", 0, (*world).hideNames},               // see addHiddenNames
	{"target-dies", 0, (*world).targetDies},             // see addDeadTarget
	{"disk-read-only", 0, (*world).diskReadOnly},        // for these, see WithAgedDisks
	{"pieces-damaged", 0, (*world).piecesDamaged},
}

// moveCauses are the kinds that start a move soon. Each scenario has one among its kinds.
var moveCauses = []Kind{"drain-disk", "drain-disk", "drain-cancel", "add-disk", "add-host", "disk-offline", "disk-offline", "disk-dies", "declare-lost"}

func randomKind(r *rand.Rand) Kind {
	total := 0
	for _, k := range kinds {
		total += k.weight
	}
	i := 0
	for n := r.IntN(total); n >= kinds[i].weight; i++ {
		n -= kinds[i].weight
	}
	return kinds[i].kind
}

// choice is an event with the source of its random decisions.
type choice struct {
	Event
	*rand.Rand
}

// apply makes an event happen, and counts it and its overlaps.
func (w *world) apply(e Event) {
	c := choice{e, rand.New(rand.NewPCG(e.Pick, 0))}
	earlier := slices.Clone(w.active)
	this := &occurrence{kind: e.Kind}
	w.active = append(w.active, this)
	w.disturb()
	targets := ""
	for _, k := range kinds {
		if k.kind == e.Kind {
			targets = k.apply(w, c)
		}
	}
	w.disturb()
	if targets == "" {
		w.active = slices.DeleteFunc(w.active, func(o *occurrence) bool { return o == this })
		w.result.Counts.Skipped++
		return
	}
	w.note("%s: %s", e.Kind, targets)
	w.result.Counts.Events[e.Kind]++
	seen := map[Kind]bool{}
	for _, o := range earlier {
		if !seen[o.kind] {
			seen[o.kind] = true
			w.result.Counts.Overlaps[pair(o.kind, e.Kind)]++
		}
	}
}

// choose returns up to Count of all, those first that are preferred if the event says so.
func choose[T any](c choice, all []T, preferred func(T) bool) []T {
	c.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if i := slices.IndexFunc(all, preferred); (c.Moving || c.At != "") && i > 0 {
		all[0], all[i] = all[i], all[0]
	}
	return all[:min(c.Count, len(all))]
}

func (w *world) chooseDisks(c choice) []*disk {
	return choose(c, w.existingDisks(), w.moving)
}

func (w *world) chooseHosts(c choice) []*host {
	return choose(c, w.existingHosts(), func(h *host) bool { return slices.ContainsFunc(h.disks, w.moving) })
}

func (w *world) existingHosts() []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.destroyed })
}

// moving reports whether the disk is the source or the target of a move, or its host holds the
// call that the event is aimed at.
func (w *world) moving(d *disk) bool {
	if h := w.trapped(); h != nil {
		return d.host == h
	}
	m := w.operator.Map()
	known, n := m.DiskByID(d.id)
	return known != nil && slices.ContainsFunc(m.Groups, func(g topology.Group) bool {
		return slices.ContainsFunc(g.Fills, func(f topology.Fill) bool { return f.From == n || g.Disks[f.Position] == n })
	})
}

func (d *disk) String() string { return d.name }
func (n *node) String() string { return n.name }

func names[T interface{ String() string }](all []T) string {
	var list []string
	for _, x := range all {
		list = append(list, x.String())
	}
	return strings.Join(list, " ")
}

// temporary applies a state to the targets, and ends it after d.
func temporary[T interface{ String() string }](w *world, d time.Duration, targets []T, set func(t T, by int)) string {
	if len(targets) == 0 {
		return ""
	}
	for _, t := range targets {
		set(t, 1)
	}
	w.after(d, func() {
		w.note("over for %s", names(targets))
		for _, t := range targets {
			set(t, -1)
		}
	})
	return names(targets)
}
