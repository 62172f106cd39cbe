package drives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/rebalance"
)

// joinTimeout is how long the daemon may take to find a disk that was claimed.
const joinTimeout = time.Minute

// Replace claims a drive under the name of a disk, and has it filled. Devices has the
// drive's path, or nothing for the only blank one. It continues a replacement that was interrupted.
func (c *Claim) Replace(ctx context.Context, name string, devices []string) error {
	if err := CheckResponding(devices...); err != nil {
		return err
	}
	q, err := c.dial(ctx)
	if err != nil {
		return err
	}
	defer q.Close()
	m, err := q.Await(ctx, (*topology.Map).Formed)
	if err != nil {
		return err
	}
	// A caller who may not start the fill learns that before the drive is claimed.
	if _, err := q.Plan(ctx); ashlar.Is(err, ashlar.Denied) {
		return exit.With(exit.Rejected, err)
	}
	hosts, err := q.Client.Hosts(ctx)
	if err != nil {
		return err
	}
	old, err := replaceable(m, hosts, c.Config.Name, name)
	if err != nil {
		return exit.With(exit.Rejected, err)
	}
	oldDrive := reportOf(hosts, m.Disks[old].ID).Drive
	if isSuccessor(m, old) && worksWell(m, hosts, old) && (len(devices) == 0 || among(devices, oldDrive.Path)) {
		fmt.Fprintf(c.Out, "%s is the new drive already, on %s.\n", name, oldDrive.Path)
		return c.fill(ctx, q, m.Disks[old].ID, name)
	}
	drive, err := c.chooseDrive(ctx, m, old, oldDrive.Slot, devices)
	if err != nil {
		return exit.With(exit.Rejected, err)
	}
	id, err := c.claimSuccessor(ctx, q, hosts, old, drive)
	if _, rejected := errors.AsType[*diskmgr.Refusal](err); rejected || ashlar.Is(err, ashlar.Denied) {
		return exit.With(exit.Rejected, err)
	}
	if err != nil {
		return err
	}
	c.expectRemoval(ctx, oldDrive.Path, drive.Device.Path)
	if m.Readable(old) && drive.Label.Disk != m.Disks[old].ID {
		fmt.Fprintln(c.Out, "Leave the old drive plugged in until `ashlar status` says that it is safe to pull.")
	}
	if c.restart {
		_, err := fmt.Fprintf(c.Out, "Next:  %s && ashlar disk replace %s\n", restartDaemon, name)
		return err
	}
	return c.fill(ctx, q, id, name)
}

// claimSuccessor claims a drive, unless an earlier run has. It asks first if the choice could be a mistake.
func (c *Claim) claimSuccessor(ctx context.Context, q Cluster, hosts []health.Host, old topology.DiskNum, drive candidate) (ashlar.DiskID, error) {
	m, path := q.Map(), shownPath(drive.Device.Path)
	name := m.Disks[old].Name
	if succeeds(m, old, drive.Found) && c.Erase == "" {
		fmt.Fprintf(c.Out, "found    %s, which is claimed as %s already\n", path, name)
		return drive.Label.Disk, errors.Join(giveDevice(path), c.configure(path))
	}
	healthy := worksWell(m, hosts, old)
	state := "is healthy"
	if reportOf(hosts, m.Disks[old].ID).State == "unknown" {
		state = "has not reported its state"
	}
	if drive.Label.Disk == m.Disks[old].ID && healthy {
		return ashlar.DiskID{}, rejected("%s is %s already, and %s", path, name, state)
	}
	if drive.State == diskmgr.Ours && c.Erase == "" {
		return ashlar.DiskID{}, rejected("%s is %s. To use it again once it is drained, add --accept-erasure %s", path, drive.Why, diskmgr.ConsentName(drive.Device))
	}
	if drive.State != diskmgr.Blank && c.Erase == "" && !diskmgr.InDirectory(drive.Device.Path) {
		return ashlar.DiskID{}, rejected("%s is rejected, it is %v: %s", path, drive.State, drive.Advice())
	}
	if err := c.checkContent(drive.Found); err != nil { // before the questions
		return ashlar.DiskID{}, fmt.Errorf("%s is %w", path, err)
	}
	if drive.caution != "" {
		fmt.Fprintf(c.Out, "%s %s, and may hold data.\n", path, drive.caution)
		drive.guessed = true
	}
	// A script that runs twice must not replace the new disk with the next spare drive.
	if (drive.guessed || healthy && !drive.named) && c.Unattended {
		return ashlar.DiskID{}, rejected("with --yes, name the DEVICE: %s may be meant", describe(drive.Device))
	}
	costsCapacity, err := c.checkSize(m, hosts, old, drive.Found)
	if err != nil {
		return ashlar.DiskID{}, err
	}
	if healthy {
		fmt.Fprintf(c.Out, "%s %s. It stays in service until its data is copied.\n", name, state)
	}
	asks, err := c.warnIfUnreadable(ctx, q, name)
	if err != nil {
		return ashlar.DiskID{}, err
	}
	if costsCapacity || healthy || drive.guessed || asks {
		if err := c.Confirm(fmt.Sprintf("Replace %s with %s?", name, describe(drive.Device))); err != nil {
			return ashlar.DiskID{}, err
		}
	}
	return c.claim(ctx, q, path, name)
}

// warnIfUnreadable warns that the old drive may have missing pieces. It asks only a person, because a script
// follows the advice of `ashlar recover` with this command.
func (c *Claim) warnIfUnreadable(ctx context.Context, q Cluster, name string) (asks bool, err error) {
	st, err := q.Status(ctx)
	if err != nil || st.UnreadableStripes == 0 && st.Worst.Unreadable == 0 {
		return false, err
	}
	fmt.Fprintf(c.Out, "Warning: some data is unreadable, and %s may have the missing pieces. "+
		"Bring it back if you can. Replace it only if it is destroyed, and keep the old drive.\n", name)
	return c.AtTerminal, nil
}

// fill waits for the daemon to use a new disk, and gives that its share of the data.
func (c *Claim) fill(ctx context.Context, q *connect.Quorum, id ashlar.DiskID, name string) error {
	wait, stop := context.WithTimeout(ctx, joinTimeout)
	defer stop()
	m, err := q.Wait(wait, func(m *topology.Map) bool {
		d, n := m.DiskByID(id)
		return d != nil && m.Live(n)
	})
	if err != nil {
		return fmt.Errorf("the daemon of this host has not started using %s after %v: see journalctl -u ashlar-daemon. "+
			"If it has run since before an upgrade, restart it; then repeat this command", name, joinTimeout)
	}
	if err := DrainPredecessor(ctx, q.Client, m, id); err != nil {
		return err
	}
	p, err := q.Spread(ctx)
	if err != nil {
		return err
	}
	if p.WithFilling != nil { // the leader may have begun the rebuild first
		rebalance.RenderCost(c.Out, *p.WithFilling)
	} else if p.ID != "" {
		rebalance.RenderCost(c.Out, p.Cost)
	}
	if m.Settings.MovesPaused {
		_, err = fmt.Fprint(c.Out, "Moves are paused, so it receives only pieces that are rebuilt.\nNext:  ashlar moves resume\n")
		return err
	}
	_, err = fmt.Fprint(c.Out, "It is being filled.\nNext:  ashlar status\n")
	return err
}

// A Drainer is a client of the placement quorum.
type Drainer interface {
	Drain(ctx context.Context, disks []topology.DiskNum, acceptLess bool) (plan.Drain, ashlar.Epoch, error)
}

// DrainPredecessor completes a replacement that the leader has not recognized, because the old disk looked healthy
// when the new one joined. The map must have the new disk.
func DrainPredecessor(ctx context.Context, q Drainer, m *topology.Map, successor ashlar.DiskID) error {
	d, n := m.DiskByID(successor)
	old, found := m.Predecessor(n)
	if !found {
		return nil
	}
	drain, epoch, err := q.Drain(ctx, []topology.DiskNum{old}, false)
	if err == nil && epoch == 0 {
		err = errors.New(cmp.Or(drain.Refused, "the cluster would survive fewer failures"))
	}
	if err != nil {
		return fmt.Errorf("the new drive has joined, but the old one keeps its data until `ashlar disk drain %s` succeeds: %w", d.Name, err)
	}
	return nil
}

// replaceable returns the disk of a host that has a name. Of two, it is the older one.
func replaceable(m *topology.Map, hosts []health.Host, host, name string) (topology.DiskNum, error) {
	var dead []string
	for i, d := range m.Disks {
		n, h := topology.DiskNum(i), m.Host(d.Host)
		here := h != nil && h.Name == host
		switch {
		case d.Name != name:
			if here && !d.Replaced() && !worksWell(m, hosts, n) {
				dead = append(dead, d.Name)
			}
		case !here:
			return 0, fmt.Errorf("%s is a disk of another host: run this there", name)
		case d.Replaced():
			return 0, fmt.Errorf("%s has a successor already; a further drive is claimed with `ashlar disk claim`", name)
		case m.Live(n) && reportOf(hosts, d.ID).State == "": // nothing says whether it is faulty
			return 0, fmt.Errorf("%s still serves, and its state is unknown: try again, or empty it with `ashlar disk drain %s` and pull it", name, name)
		default:
			return n, nil
		}
	}
	if len(dead) == 0 {
		return 0, fmt.Errorf("%s has no disk %s, and none that has failed; a new one is claimed with `ashlar disk claim`", host, name)
	}
	return 0, fmt.Errorf("%s has no disk %s; the failed disks are %s", host, name, strings.Join(dead, ", "))
}

// isSuccessor reports whether a disk has replaced another, and has yet to get its data.
func isSuccessor(m *topology.Map, n topology.DiskNum) bool {
	for old := range n {
		if m.Disks[old].Name == m.Disks[n].Name+topology.ReplacedMark && (isHolder(m, old) || !hasFilledPosition(m, n)) {
			return true
		}
	}
	return false
}

// hasFilledPosition reports whether a disk has all pieces of some position.
func hasFilledPosition(m *topology.Map, n topology.DiskNum) bool {
	return slices.ContainsFunc(m.Groups, func(g topology.Group) bool {
		position := slices.Index(g.Disks, n)
		return position >= 0 && g.Fill(position) == nil
	})
}

// isHolder reports whether a disk has a position in a placement group, or one is being filled from it.
func isHolder(m *topology.Map, n topology.DiskNum) bool {
	return slices.ContainsFunc(m.Groups, func(g topology.Group) bool { return slices.Contains(g.Holders(), n) })
}

// worksWell reports whether nothing is known that speaks for replacing a disk.
func worksWell(m *topology.Map, hosts []health.Host, n topology.DiskNum) bool {
	r := reportOf(hosts, m.Disks[n].ID)
	faulty := r.Heard && (r.State != diskstate.Healthy.String() || r.Code == health.DiskSmartCode || r.Code == health.DiskLostData)
	return m.Live(n) && !m.Disks[n].Drain && !faulty
}

// reportOf returns the zero value for a disk that the status leaves out.
func reportOf(hosts []health.Host, id ashlar.DiskID) health.Disk {
	for _, h := range hosts {
		if i := slices.IndexFunc(h.Disks, func(d health.Disk) bool { return d.ID == id }); i >= 0 {
			return h.Disks[i]
		}
	}
	return health.Disk{}
}
