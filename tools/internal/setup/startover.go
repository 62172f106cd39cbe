package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/settings"
)

// StartOver removes what Run has set up, so that Run can begin again. Unless erase names this
// installation, it only says what would be lost. An unfinished recovery keeps its disks, and needs
// just confirm until it has started the daemon.
func StartOver(ctx context.Context, m *Machine, erase string, confirm func() error, out io.Writer) error {
	r := &Installer{Machine: m, Out: out}
	unlock, err := LockDir(m.ConfigDir)
	if err != nil {
		return err
	}
	defer unlock()
	if r.Record, err = m.ReadRecord(); err != nil {
		return err
	}
	if r.Record == nil {
		return denied("`ashlar setup` has not set this server up, so there is nothing to remove. " +
			"To get the objects on the disks of an earlier installation, run `ashlar setup --recover`. To give them up, " + reuseDisks)
	}
	var disks []diskmgr.Found
	if r.Record.Recovery != nil {
		err = r.agreeToAbandon(erase, confirm)
	} else {
		disks, err = r.agreeToErase(ctx, erase)
	}
	if err != nil {
		return err
	}
	r.Record.Erasing = true
	if err := r.SaveRecord(); err != nil {
		return err
	}
	if err := r.remove(ctx, disks); err != nil {
		return fmt.Errorf("%w\nCorrect this and run the command again", err)
	}
	return nil
}

// agreeToAbandon has a name of its own, so that its command never erases disks later.
func (r *Installer) agreeToAbandon(erase string, confirm func() error) error {
	r.Say("The unfinished recovery is removed from this server. No disk is changed.")
	if r.Record.Unwritten != nil || Exists(r.heldDir()) {
		return confirm()
	}
	r.Say("Its daemon has started, so the cluster may be in use. This server's metadata and placement member are erased, and with them " +
		"OBJECTS that neither the journal nor another server has. `ashlar setup --recover` completes the recovery instead.")
	return r.checkConsent(erase, "-metadata")
}

// checkConsent wants a name that differs between servers and between installations, so that a
// command from the history does not fit.
func (r *Installer) checkConsent(erase, suffix string) error {
	if name := fmt.Sprintf("%s-%.4x%s", r.Record.Name, r.Record.Authority, suffix); erase != name {
		return denied("nothing was changed. To erase all of this, run: ashlar setup --start-over --accept-erasure %s", name)
	}
	return nil
}

// agreedAmong returns the disks that setup was about to claim.
func (r *Installer) agreedAmong(found []diskmgr.Found) (agreed []diskmgr.Found) {
	for _, d := range r.Record.Unclaimed {
		if i := d.Index(found); i >= 0 {
			agreed = append(agreed, found[i])
		}
	}
	return agreed
}

// agreeToErase says what is lost, and returns the disks to erase.
func (r *Installer) agreeToErase(ctx context.Context, erase string) ([]diskmgr.Found, error) {
	rec := r.Record
	var st health.Status
	asked := r.WithQuorum(func(c *client.Client) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		if st, err = c.Status(ctx); err == nil && c.Refresh(ctx) == nil && c.Map() != nil {
			rec.Plan.ID = c.Map().Cluster
		}
		return err
	})
	cfg := daemon.Config{Disks: rec.Patterns}
	_, _ = settings.Read(r.ConfigPath("daemon.toml"), &cfg) // an interrupted run has moved it
	disks, err := r.labelledDisks(ctx, cfg.Disks, rec.Plan.ID)
	if err != nil {
		return nil, err
	}
	if rec.Plan.ID == (ashlar.ClusterID{}) && len(rec.Unclaimed) > 0 { // any other belongs to another cluster
		disks = r.agreedAmong(disks)
	}
	r.Say("Starting over erases the metadata of %s in the cluster %s, and its %s:", rec.Name, rec.Plan.Cluster, ui.Count(len(disks), "disk"))
	for _, f := range disks {
		r.Say("  %s  %s", f.Device.Path, f.Why)
		rec.Plan.ID = f.Label.Cluster
	}
	switch {
	case asked != nil:
		r.Say("The cluster does not respond. ALL OBJECTS on these disks are lost; if it has other servers, they lose these pieces.")
	case !st.Formed:
		r.Say("The cluster is not formed, so it has no objects. Its other servers, if any, must start over too.")
	case st.Hosts.Total > 1:
		r.Say("The cluster has %s and stores %s. It loses the pieces on these disks, and OBJECTS that lack too many: first drain and remove this host and its placement member.",
			ui.Count(st.Hosts.Total, "server"), ashlar.FormatSize(st.Capacity.StoredBytes))
	default:
		r.Say("ALL BUCKETS, OBJECTS AND ACCESS KEYS of the cluster are lost. It stores %s.", ashlar.FormatSize(st.Capacity.StoredBytes))
	}
	return disks, r.checkConsent(erase, "")
}

// remove keeps the configuration and the keyring in a directory. The record goes last.
func (r *Installer) remove(ctx context.Context, disks []diskmgr.Found) error {
	if err := r.stopServices(ctx); err != nil {
		return err
	}
	for _, f := range disks {
		if err := wipe(f); err != nil {
			return err
		}
	}
	kept := r.ConfigPath("before-" + Timestamp())
	if err := os.Mkdir(kept, 0o700); err != nil {
		return err
	}
	keep := func(name string) error {
		if !Exists(r.ConfigPath(name)) {
			return nil
		}
		return ashlar.RenameFile(r.ConfigPath(name), filepath.Join(kept, name))
	}
	for _, name := range []string{"placement.toml", "daemon.toml", "gateway.toml", KeyringFile, SecretFile, caFile, OperatorDir} {
		if err := keep(name); err != nil {
			return err
		}
	}
	for _, name := range []string{PlacementService.Name, DaemonService.Name, GatewayService.Name, workDir} {
		entries, _ := os.ReadDir(r.StatePath(name)) // the directory may be a mount point, or missing
		for _, e := range entries {
			if err := os.RemoveAll(filepath.Join(r.StatePath(name), e.Name())); err != nil {
				return err
			}
		}
	}
	if err := keep(RecordFile); err != nil {
		return err
	}
	r.Say("Erased %s. The previous configuration and keyring are in %s.\nNext:  ashlar setup", ui.Count(len(disks), "disk"), kept)
	return nil
}

// wipe checks the label again while it holds the device.
func wipe(f diskmgr.Found) error {
	dev, err := blockdev.Open(f.Device.Path)
	if err != nil {
		return err
	}
	l, _, err := label.Read(dev)
	if err == nil && l.Disk != f.Label.Disk {
		err = ashlar.E("setup", f.Device.Path, ashlar.Denied, errors.New("it is no longer the disk that was listed"))
	}
	if err == nil && diskmgr.InDirectory(f.Device.Path) {
		err = removeDiskFiles(f.Device.Path)
	} else if err == nil {
		err = label.Wipe(dev)
	}
	return errors.Join(err, dev.Close())
}
