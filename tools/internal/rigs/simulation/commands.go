package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	hostsMax  = 12
	groupsMax = 32
)

// accepted returns the text if the cluster accepted a command.
func accepted(text string, err error) string {
	if err != nil {
		return ""
	}
	return text
}

func (w *world) growHost(c choice) string {
	if len(w.existingHosts()) >= hostsMax {
		return ""
	}
	h := w.addHost(oneOf(c.Rand, "a", "b", "c"), w.shape.Disks)
	w.spreadSoon(c)
	return h.name
}

func (w *world) growDisk(c choice) string {
	var disks []*disk
	for _, h := range w.chooseHosts(c) {
		disks = append(disks, w.addDisk(h, ""))
	}
	w.spreadSoon(c)
	return names(disks)
}

// renewedMax keeps a run short.
const renewedMax = 12

// renewDisks adds a disk for each one that there is, and waits while the old ones are drained. They stay in their hosts.
func (w *world) renewDisks(c choice) string {
	old := w.existingDisks()
	if len(old) > renewedMax {
		return ""
	}
	for _, d := range old {
		w.addDisk(d.host, "")
	}
	w.pass(eventPace)
	numbers := w.numbers(old)
	if epoch, err := w.startDrain(numbers, true); err == nil && epoch != 0 {
		w.passUntil(5*time.Minute, func() bool { return len(w.drained()) >= len(numbers) })
	}
	w.putSoon(c.Rand, 4)
	return names(old)
}

// spreadSoon usually lets the operator give new disks their share.
func (w *world) spreadSoon(c choice) {
	if c.IntN(4) > 0 {
		w.after(2*time.Second, w.spread)
	}
}

func (w *world) spread() {
	if p, err := w.operator.Plan(w.ctx); err == nil && p.ID != "" {
		if w.applyPlan(p) == nil {
			w.note("a plan moves %d positions", p.Seats)
		}
	}
}

// planApply applies a plan some time after it was made, so that it may be stale.
func (w *world) planApply(c choice) string {
	p, err := w.operator.Plan(w.ctx)
	if err != nil || p.ID == "" {
		return ""
	}
	w.after(c.For%(10*time.Second), func() {
		w.note("the plan is applied: %t", w.applyPlan(p) == nil)
	})
	return fmt.Sprintf("%d positions", p.Seats)
}

func (w *world) numbers(disks []*disk) (all []topology.DiskNum) {
	for _, d := range disks {
		if known, n := w.operator.Map().DiskByID(d.id); known != nil {
			all = append(all, n)
		}
	}
	return all
}

func (w *world) drain(c choice, disks []*disk) string {
	numbers := w.numbers(disks)
	if len(numbers) == 0 {
		return ""
	}
	if epoch, err := w.startDrain(numbers, c.IntN(4) > 0); err != nil || epoch == 0 {
		return ""
	}
	if c.IntN(2) == 0 {
		w.pulls = append(w.pulls, disks...)
	}
	return names(disks)
}

func (w *world) drainDisk(c choice) string { return w.drain(c, w.chooseDisks(c)) }

func (w *world) drainHost(c choice) string { return w.drain(c, w.chooseHosts(c)[0].disks) }

// drainCancel cancels the drains that run, or one that it has just begun.
func (w *world) drainCancel(c choice) string {
	if targets := w.cancelDrains(); targets != "" {
		return targets
	}
	targets := w.drainDisk(c)
	if targets != "" {
		w.after(c.For%(10*time.Second), func() { w.note("drain cancelled: %s", w.cancelDrains()) })
	}
	return targets
}

func (w *world) cancelDrains() string {
	var disks []*disk
	for _, d := range w.operator.Map().Disks {
		if d.Drain {
			disks = append(disks, w.diskWith(d))
		}
	}
	if len(disks) == 0 {
		return ""
	}
	w.pulls = nil
	_, err := w.operator.CancelDrain(w.ctx, w.numbers(disks))
	return accepted(names(disks), err)
}

func (w *world) pause(c choice) string {
	if _, err := w.operator.PauseMoves(w.ctx, true); err != nil {
		return ""
	}
	w.after(c.For, func() {
		_, err := w.operator.PauseMoves(w.ctx, false)
		w.note("moves are resumed: %t", err == nil)
	})
	return "moves"
}

// replaceDisk claims new disks in the place of dead ones. If there are none, one dies first.
func (w *world) replaceDisk(c choice) string {
	if targets := w.replaceDead(); targets != "" {
		w.spreadSoon(c)
		return targets
	}
	c.Count = 1
	targets := w.diskDies(c)
	w.after(c.For%(2*time.Minute), func() { w.note("replaced: %s", w.replaceDead()) })
	return targets
}

func (w *world) replaceDead() string {
	var added []*disk
	for _, d := range slices.Clone(w.disks) {
		if d.destroyed && !d.replaced && d.host.exists() {
			d.replaced = true
			added = append(added, w.addDisk(d.host, d.name))
		}
	}
	return names(added)
}

// removeHost takes dead hosts out of the map. If there are none, one dies first.
func (w *world) removeHost(c choice) string {
	if targets := w.removeDead(); targets != "" {
		return targets
	}
	c.Count = 1
	targets := w.hostDies(c)
	if targets != "" {
		w.after(quietAfter, func() { w.note("removed: %s", w.removeDead()) })
	}
	return targets
}

func (w *world) removeDead() string {
	var removed []*host
	for _, known := range w.operator.Map().Hosts {
		if h := w.hostNamed(known.Name); h.destroyed {
			if _, err := w.operator.RemoveHost(w.ctx, h.name); err == nil {
				removed = append(removed, h)
			}
		}
	}
	return names(removed)
}

func (w *world) doubleGroups(choice) string {
	groups := 2 * len(w.operator.Map().Groups)
	if groups > groupsMax {
		return ""
	}
	_, err := w.operator.DoubleGroups(w.ctx, groups)
	return accepted(fmt.Sprint("to ", groups), err)
}

func (w *world) moveShard(c choice) string {
	m := w.operator.Map()
	shard := c.IntN(len(m.Shards))
	from := m.Host(oneOf(c.Rand, m.Shards[shard].Replicas...).Host)
	for _, i := range c.Perm(len(m.Hosts)) {
		to := m.Hosts[i].Name
		if _, _, done, err := w.operator.MoveReplica(w.ctx, ashlar.ShardID(shard), from.Name, to); err == nil && !done {
			return fmt.Sprintf("shard %d from %s to %s", shard, from.Name, to)
		}
	}
	return ""
}

// maintenance asks whether hosts can be stopped, and stops them if so.
func (w *world) maintenance(c choice) string {
	hosts := w.chooseHosts(c)
	list := strings.Fields(names(hosts))
	w.check()
	if stop, err := w.operator.OkToStop(w.ctx, list); err != nil || !stop.OK {
		return ""
	}
	if len(w.doubts) == 0 { // otherwise the response may lag, like the status
		w.checkStop(hosts)
	}
	if _, err := w.operator.Maintain(w.ctx, list, oneOf(c.Rand, c.For/2, c.For+time.Minute)+time.Minute); err != nil {
		return ""
	}
	return temporary(w, c.For, hosts, func(h *host, by int) {
		if by > 0 {
			w.stop(h)
		}
		w.power(h, by)
	})
}

// declareOfflineLost declares hosts lost. They are only offline, and return.
func (w *world) declareOfflineLost(c choice) string {
	hosts := oneOf(c.Rand, w.chooseHosts(c), w.chooseHosts(c), w.zoneOf(c))
	acceptLoss := c.IntN(2) == 0
	w.after(eventPace, func() { w.declareLost(hosts, acceptLoss) })
	return temporary(w, eventPace+c.For, hosts, w.power)
}

func (w *world) declareLost(hosts []*host, acceptLoss bool) {
	var down []string
	for _, known := range w.operator.Map().Hosts {
		if known.State == topology.HostDown && slices.Contains(hosts, w.hostNamed(known.Name)) {
			down = append(down, known.Name)
		}
	}
	if len(down) == 0 {
		return
	}
	if _, err := w.operator.DeclareLost(w.ctx, down, acceptLoss); err == nil {
		w.note("declared lost: %s", strings.Join(down, " "))
	}
}
