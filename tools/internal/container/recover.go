package container

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/internal/secrets"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/tools/internal/setup"
)

// RecoverSteps are the parts of a stopped container's recovery that its command supplies.
type RecoverSteps struct {
	// KeyringFile, if set, becomes the store's keyring.
	KeyringFile string
	// Problem is told what has happened.
	Problem func(string)
	// CheckFiles is called when the volume is held, and before any service starts.
	CheckFiles func(daemon.Config, placement.Config) error
	// Preview is set for a dry run. If the volume has no placement member to start, it replaces Rebuild.
	// The keyring is nil unless it comes from KeyringFile or from the disks.
	Preview func(ctx context.Context, disks []string, keyring []byte) error
	// Rebuild is `ashlar recover` on a server.
	Rebuild func(ctx context.Context, startDaemon func() error) error
}

// Recover gives a volume the configuration and the placement member that steps.Rebuild needs.
func (o *Container) Recover(ctx context.Context, steps RecoverSteps) error {
	o.recovering = true
	err := o.with(ctx, func(ctx context.Context, c *container) error { return c.recover(ctx, steps, false) })
	if !errors.Is(err, serviceStopped(setup.PlacementService.Name)) || !ashlar.Is(err, ashlar.Corrupt) {
		return err
	}
	// Only its start shows that a member is damaged.
	return o.with(ctx, func(ctx context.Context, c *container) error { return c.recover(ctx, steps, true) })
}

func (c *container) recover(ctx context.Context, steps RecoverSteps, memberDamaged bool) error {
	if previewed, err := c.prepareRecovery(ctx, steps, memberDamaged); err != nil || previewed {
		return err
	}
	if err := c.StartMember(ctx); err != nil {
		return err
	}
	if _, err := c.ClusterMap(ctx); err != nil {
		return err
	}
	if err := steps.Rebuild(ctx, func() error { return c.Start(ctx, setup.DaemonService.Name) }); err != nil || steps.Preview != nil {
		return err
	}
	if err := c.RememberCluster(ctx); err != nil {
		return err
	}
	c.Record.Container.Recovering, c.Record.Done = false, true
	return c.SaveRecord()
}

// prepareRecovery writes the files that the services need, unless it ends a dry run with its preview.
func (c *container) prepareRecovery(ctx context.Context, steps RecoverSteps, memberDamaged bool) (previewed bool, err error) {
	host, member, lostConfigs, err := c.readConfigs()
	if err != nil {
		return false, err
	}
	if err := steps.CheckFiles(host, member); err != nil {
		return false, err
	}
	if c.env.cluster != nil {
		return false, errInCluster
	}
	ring, err := readKeyringFlag(steps.KeyringFile)
	if err != nil {
		return false, err
	}
	prepare, err := c.diagnose(ctx, steps.Problem, lostConfigs, memberDamaged)
	if err != nil {
		return false, err
	}
	byRoot := false
	if ring == nil && (c.Record == nil || c.Record.Container.Recovering) {
		if ring, byRoot, err = c.keyringOfDisks(ctx); err != nil {
			return false, err
		}
	}
	dryRun := steps.Preview != nil
	if dryRun && (prepare != nil || !c.hasMember() || !c.hasCertificates()) {
		return true, steps.Preview(ctx, c.diskPatterns(), ring)
	}
	if steps.KeyringFile != "" { // this needs the record
		prepare = append(prepare, func(context.Context) error { return c.checkNoNewerCopy(ring) })
	}
	if !dryRun && byRoot && c.isForeignSecret(ring) { // the store has done without that secret
		prepare = append(prepare, func(context.Context) error { return c.awaitProof() })
	}
	if !dryRun {
		adopt := func(context.Context) error { return c.adoptKeyring(ring) }
		prepare = append(prepare, c.WriteFiles, adopt, c.replaceLostCertificates, c.configure)
	}
	return false, setup.InTurn(ctx, prepare...)
}

// readKeyringFlag returns nil without a path.
func readKeyringFlag(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	_, ring, err := setup.ReadKeyring(path)
	if info, _ := os.Stat(path); errors.Is(err, fs.ErrPermission) || info != nil && info.Mode().Perm()&0o007 != 0 {
		return nil, invalid("--keyring: only the container's user may read %s. On the host, run `chown %d` and `chmod 600` on that file", path, os.Geteuid())
	}
	if err != nil {
		return nil, invalid("--keyring: %w", err)
	}
	return ring, nil
}

// diagnose returns the steps that the volume needs before a placement member can start on it.
func (c *container) diagnose(ctx context.Context, problem func(string), lostConfigs []setup.Service, memberDamaged bool) (steps []func(context.Context) error, err error) {
	if c.Record == nil {
		problem("The volume has no configuration of a store.")
		return append(steps, c.agreeToRecover), nil
	}
	restoring := c.Record.Container.Restoring
	if restoring != nil && !restoring.Declined {
		return nil, errRestoring
	}
	if path := c.lostPart(lostConfigs); path != "" {
		problem(path + " is missing or damaged.")
		c.Record = nil
		return append(steps, c.agreeToRecover), nil
	}
	found, err := c.Devices(ctx, c.Record.Plan.ID)
	if err == nil {
		err = c.checkUsable(found)
	}
	if err != nil {
		return nil, err
	}
	for _, s := range lostConfigs {
		if c.Record.Unwritten == nil {
			problem(c.ConfigPath(s.Name+".toml") + " is missing or cut off.")
			steps = append(steps, c.rewriteConfig(s))
		}
	}
	if restoring != nil {
		problem("A restore was declined after it had replaced the placement quorum.")
		return append(steps, c.setMemberAside), nil
	}
	if memberDamaged || !c.hasMember() && c.Record.Plan.ID != (ashlar.ClusterID{}) {
		problem("The directory of the placement member is missing or damaged.")
		return append(steps, c.setMemberAside), nil
	}
	return steps, nil
}

func (c *container) hasMember() bool {
	return placement.Config{Dir: c.StatePath(setup.PlacementService.Name)}.HasState()
}

// setMemberAside leaves an empty quorum, so that everything is recovered from the disks.
func (c *container) setMemberAside(context.Context) error {
	c.Record.Container.Restoring, c.Record.Container.Recovering, c.Record.Done = nil, true, false
	return c.keepQuorumAs("etcd.before-" + setup.Timestamp())
}

// agreeToRecover claims nothing. The erasure codes come from the disks later.
func (c *container) agreeToRecover(ctx context.Context) error {
	found, err := c.Devices(ctx, ashlar.ClusterID{})
	if err != nil {
		return err
	}
	state := &setup.ContainerState{Recovering: true}
	countFiles(state, found)
	for _, f := range found {
		if f.State != diskmgr.Ours {
			c.Say("Warning: %s.", problem(f))
		}
	}
	if !slices.ContainsFunc(found, isOurs) {
		return denied("there is no disk of a store in %s or %s", deviceDir, volumeDiskDir)
	}
	if err := c.setVolumeAside(); err != nil {
		return err
	}
	return c.recordNewStore(state)
}

// recordNewStore records a single container with a new CA.
func (c *container) recordNewStore(state *setup.ContainerState) error {
	keys, err := c.FirstSecrets()
	if err != nil {
		return err
	}
	one := ashlar.Code{K: 1}
	c.Record = &setup.Record{
		Plan:  setup.Plan{Cluster: "main", Zone: "main", Servers: 1, Large: one, Small: one, DisksNeeded: 1},
		First: true, Member: true, Name: c.Options.Name, Address: c.Options.Address, Zone: "main", Patterns: c.Options.Disks, Listeners: setup.Listeners{Listen: setup.DefaultListen}, Container: state,
	}
	c.Record.Members = []client.Member{c.Self()}
	if err := c.CreateCA(keys); err != nil {
		return err
	}
	return c.SaveRecord()
}

// adoptKeyring precedes the rebuild, so that one that is continued without --keyring does not end
// with a random keyring. The previous file is kept.
func (c *container) adoptKeyring(ring []byte) error {
	path := c.ConfigPath(setup.KeyringFile)
	old, err := secrets.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && ring != nil {
		return writeSealed(path, ring)
	}
	if err != nil || ring == nil || bytes.Equal(old, ring) {
		return err
	}
	if setup.IsOlderKeyring(ring, old) {
		return denied("--keyring is older than %s, which has a later key: omit it", path)
	}
	if !c.Record.Container.Recovering {
		return denied("--keyring differs from %s, which this volume's store uses: omit it", path)
	}
	if err := c.keepKeyring(old); err != nil {
		return err
	}
	return writeSealed(path, ring)
}
