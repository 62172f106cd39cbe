package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/setup"
)

// A container in a cluster issues its own certificates, from the CA of the shared secret. With an
// empty volume it then asks all others:
//
//	all are new too          the first three form a quorum
//	one has a cluster        it waits for that quorum, which first forgets its former member
//	some do not respond      it waits
//
// It records the cluster before it claims a disk, so whoever has data is never new.

// lingerAfterStop keeps the container's address until the quorum has marked its host down. Until
// then the others still dial it, and a rejected connection costs them less than a timeout.
const lingerAfterStop = 4 * time.Second

const seeLostVolumes = `see "A cluster of containers" in docs/tasks/recovery.md`

// checkForm rejects a volume that belongs elsewhere.
func (c *container) checkForm() error {
	rec, e := c.Record, c.env.cluster
	switch {
	case rec == nil:
	case e == nil && rec.Container.Cluster:
		return denied("this volume belongs to %s of a cluster, and cannot run alone: set ASHLAR_PEERS again", rec.Name)
	case e == nil:
	case !rec.Container.Cluster:
		return denied("this volume has a single container's store, which cannot become a cluster: remove ASHLAR_PEERS. `ashlar import` copies its objects to a new cluster")
	case rec.Plan.ID == (ashlar.ClusterID{}) && !c.memberHasState(): // a wrong name may be why it has never joined
	case rec.Name != hostName(e.peers[e.index]):
		return denied("this volume belongs to %s, and this container is %s: mount its own volume", rec.Name, hostName(e.peers[e.index]))
	case !slices.EqualFunc(rec.Members, e.members(), func(a, b client.Member) bool { return a.Name == b.Name }):
		return denied("the first three names of ASHLAR_PEERS cannot change before their first dot: the placement members are at %s", strings.Join(c.MemberAddresses(), ", "))
	}
	return nil
}

func (c *container) memberHasState() bool {
	return placement.Config{Dir: c.StatePath(setup.PlacementService.Name)}.HasState()
}

// preparePeer brings the record up to date with the environment and the disks.
func (c *container) preparePeer(ctx context.Context) (err error) {
	if c.Record == nil {
		err = c.newPeerRecord(ctx)
	} else if c.Record.Done {
		err = c.checkPeerStorage(ctx)
	}
	if err != nil {
		return err
	}
	c.noteMove()
	rec, e := c.Record, c.env.cluster
	rec.Address, rec.Name, rec.Zone = e.peers[e.index], hostName(e.peers[e.index]), cmp.Or(c.env.zone, rec.Zone)
	rec.Member, rec.Members, rec.Plan.Servers = e.index < clusterMembers, e.members(), len(e.peers)
	if rec.Plan.ID == (ashlar.ClusterID{}) {
		s := setup.Shape{Servers: len(e.peers), Disks: len(rec.Unclaimed)}
		code := cmp.Or(e.code, s.Propose())
		if code.Pieces() > s.Servers*s.Disks || !s.SurvivesServer(code) || (s.Servers-1)*s.Disks < code.Quorum() {
			return invalid("ASHLAR_CODE: with %v, %d containers of %s each could not serve while one restarts. The default is %v", code, s.Servers, ui.Count(s.Disks, "disk"), s.Propose())
		}
		rec.Plan.Large, rec.Plan.Small, rec.Plan.DisksNeeded = code, s.Small(), s.DisksNeeded(code)
		if err := c.env.raiseParity(&rec.Plan, s.Servers*s.Disks); err != nil {
			return err
		}
	}
	return c.SaveRecord()
}

// newPeerRecord keeps devices that have outlived the volume.
func (c *container) newPeerRecord(ctx context.Context) error {
	if c.CheckUnused() != nil {
		return denied("%s is missing, but the volume is not empty: restore that file, or %s", c.ConfigPath(setup.RecordFile), seeLostVolumes)
	}
	copies := setup.Shape{Servers: clusterMembers, Disks: 1}.Small()
	c.Record = &setup.Record{
		Plan: setup.Plan{Cluster: "main", Large: copies, Small: copies}, Zone: "main", Patterns: c.Options.Disks, Listeners: setup.Listeners{Listen: setup.DefaultListen},
		RootAccessKey: c.env.accessKey, Container: &setup.ContainerState{Cluster: true},
	}
	found, err := c.Devices(ctx, ashlar.ClusterID{})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(found, isOurs); i >= 0 {
		c.Record.Plan.ID = found[i].Label.Cluster
		countFiles(c.Record.Container, found)
		c.addBlankDevices(found)
		return nil
	}
	if err := c.chooseStorage(ctx); err != nil {
		return err
	}
	noteFirstFile(c.Record.Container, c.fileBytes)
	quiet := c.Installer
	quiet.Out = io.Discard
	_, err = quiet.ChooseDisks(ctx, ashlar.ClusterID{})
	return err
}

func isOurs(f diskmgr.Found) bool { return f.State == diskmgr.Ours }

func (c *container) checkPeerStorage(ctx context.Context) error {
	found, err := c.Devices(ctx, c.Record.Plan.ID)
	if err != nil {
		return err
	}
	c.addBlankDevices(found)
	if len(c.Record.Unclaimed) > 0 {
		return nil
	}
	return c.checkStorage(ctx)
}

// addBlankDevices takes block volumes that were added or recreated. One with other bytes than
// zeros may be a disk whose labels are damaged, and is left to the operator.
func (c *container) addBlankDevices(found []diskmgr.Found) {
	for _, f := range found {
		d := setup.Disk{Path: f.Device.Path, Serial: f.Device.Serial, Bytes: f.Device.Bytes}
		if f.State != diskmgr.Blank || !setup.IsBlockDevice(d.Path) || d.Bytes < diskBytesMin || slices.Contains(c.Record.Unclaimed, d) {
			continue
		}
		if some, _ := drives.Leftovers(d.Path); !some {
			c.Record.Unclaimed = append(c.Record.Unclaimed, d)
		}
	}
}

// issueCertificates runs at every start, so none has expired however long the container was off.
func (c *container) issueCertificates(context.Context) (err error) {
	if c.ca, err = pki.DeriveAuthority(c.Record.Plan.Cluster, c.env.cluster.secret, c.env.cluster.peers[0]); err != nil {
		return err
	}
	dirs := map[wire.Role]string{wire.RoleOperator: c.ConfigPath(setup.OperatorDir)}
	for _, s := range setup.Services {
		if s != setup.PlacementService || c.Record.Member {
			dirs[s.Role] = c.TLSDir(s)
		}
	}
	for role, dir := range dirs {
		files, err := c.ca.Issue(role, c.Record.Name, time.Now(), pki.Life)
		if err == nil {
			err = files.Save(dir, true)
		}
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			if _, unusable := wire.OpenIdentity(dir, "", role, nil); unusable == nil {
				continue // the certificate of the last start is still valid
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// startPeer needs no quorum if the volume has all that it had at the last stop.
func (c *container) startPeer(ctx context.Context) error {
	err := c.WithQuorum(func(q *client.Client) error {
		if c.Record.Member {
			if err := c.startPeerMember(ctx, q); err != nil {
				return err
			}
		}
		if err := c.forgetRemovedHost(ctx, q); err != nil {
			return err
		}
		if c.Record.Done && len(c.Record.Unclaimed) == 0 {
			return nil
		}
		if err := c.waitFor(ctx, func() error { return c.enterCluster(ctx, q) }); err != nil {
			return err
		}
		return c.claimPeerDisks(ctx, q.Map())
	})
	if err != nil {
		return err
	}
	return errors.Join(c.Start(ctx, setup.DaemonService.Name), c.Start(ctx, setup.GatewayService.Name))
}

func (c *container) startPeerMember(ctx context.Context, q *client.Client) error {
	newCluster := false
	admit := func() (err error) {
		if !c.established.Load() {
			if newCluster, err = allNew(c.askPeers(ctx, "")); newCluster || err != nil {
				return err
			}
		}
		if err := c.enterCluster(ctx, q); err != nil {
			return err
		}
		if err := q.ReplaceMember(ctx, c.Record.Name); err != nil {
			return fmt.Errorf("the quorum has not removed the former member of this name: %v", err)
		}
		return nil
	}
	if !c.memberHasState() {
		if err := c.waitFor(ctx, admit); err != nil {
			return err
		}
	}
	if newCluster {
		if err := c.rejectProvisionFile(); err != nil {
			return err
		}
	}
	if err := c.writeMember(newCluster); err != nil {
		return err
	}
	c.updateStanding(func(s *standing) { s.Member = true })
	return c.Start(ctx, setup.PlacementService.Name)
}

// enterCluster records the cluster, once that has a quorum and no running host of this name.
func (c *container) enterCluster(ctx context.Context, q *client.Client) error {
	rec := c.Record
	m, err := ledMap(ctx, q)
	switch {
	case err != nil:
		return fmt.Errorf("this container can join when two of %s, %s and %s run with their data. If two of those volumes are lost permanently, run `ashlar recover` in one container (%v)",
			rec.Members[0].Name, rec.Members[1].Name, rec.Members[2].Name, err)
	case setup.Differs(rec.Plan.ID, m.Cluster):
		return denied("this container's volume or devices belong to the cluster %v, and ASHLAR_PEERS to %v: mount the right ones, or empty ones", rec.Plan.ID, m.Cluster)
	case slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return h.Name == rec.Name && h.State == topology.HostUp }):
		return fmt.Errorf("a host named %s is still online. If another container has that name, stop one of the two", rec.Name)
	}
	rec.Plan.ID = m.Cluster
	c.established.Store(true)
	c.updateStanding(func(s *standing) { s.Cluster = m.Cluster })
	return c.SaveRecord()
}

// ledMap returns the cluster map if the quorum has a leader.
func ledMap(ctx context.Context, q quorum) (*topology.Map, error) {
	st, err := q.Status(ctx)
	if err == nil && st.AsOf != "" {
		err = errors.New("no leader")
	}
	if err == nil {
		err = q.Refresh(ctx)
	}
	if err == nil && q.Map() == nil {
		err = errors.New("no cluster map")
	}
	return q.Map(), err
}

// claimPeerDisks gives new disks the names of this host's missing ones, which they then replace.
func (c *container) claimPeerDisks(ctx context.Context, m *topology.Map) error {
	rec := c.Record
	found, err := c.Devices(ctx, m.Cluster)
	if err != nil {
		return err
	}
	var missing []string
	for _, d := range m.Disks {
		if h := m.Host(d.Host); h != nil && h.Name == rec.Name && !slices.ContainsFunc(found, func(f diskmgr.Found) bool { return isOurs(f) && f.Label.Name == d.Name }) {
			missing = append(missing, d.Name)
		}
	}
	switch {
	case !m.Formed():
		c.Say("Creating a cluster of %d containers with the erasure code %v.", rec.Plan.Servers, m.Settings.Large)
	case len(missing) > 0:
		c.Say("%s returns without %s. That data is rebuilt from the other containers.", rec.Name, ui.Some(missing))
	default:
		c.Say("%s joins the cluster with %s.", rec.Name, ui.Count(len(rec.Unclaimed), "new disk"))
	}
	for _, d := range rec.Unclaimed {
		if at := d.Index(found); at >= 0 && !isOurs(found[at]) && len(missing) > 0 {
			if _, err := c.Claim(ctx, m, found[at].Device.Path, missing[0]); err != nil {
				return err
			}
			missing = missing[1:]
		}
	}
	rec.Container.Rebalance = rec.Container.Rebalance || len(rec.Unclaimed) > 0
	if err := c.ClaimDisks(ctx); err != nil {
		return err
	}
	rec.Done = true
	return c.SaveRecord()
}
