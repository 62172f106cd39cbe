package container

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/tools/internal/recovery/backupfile"
	"ashlar/tools/internal/setup"
)

// ErrDeclined is in the error of RestoreSteps.Restore if the operator has not consented.
var ErrDeclined = errors.New("the restore has stopped before its metadata serves")

// Restore gives a volume the empty quorum that steps.Restore needs for the backup at path. No
// service runs, so it does not back up the present state.
func (o *Container) Restore(ctx context.Context, path string, steps RestoreSteps) error {
	return o.with(ctx, func(ctx context.Context, c *container) error {
		if c.env.cluster != nil {
			return errInCluster
		}
		rec := c.Record
		if rec == nil || rec.Plan.ID == (ashlar.ClusterID{}) {
			return denied("this volume has no store: %s", seeRecover)
		}
		if err := c.CheckState(seeRecover); err != nil {
			return err
		}
		info, err := verifyBackup(ctx, path, c.StatePath("backup"), steps.Unlock)
		if err != nil {
			return err
		}
		if info.Map.Cluster != rec.Plan.ID {
			return denied("%s is a backup of another store", path)
		}
		if err := steps.CheckCanConfirm(); err != nil {
			return err
		}
		if rec.Container.Restoring == nil || rec.Container.Restoring.Backup != info.ID {
			if !steps.AcceptMovedData {
				if err := c.checkDisksKnown(ctx, info.Map); err != nil {
					return err
				}
			}
			rec.Container.Restoring, rec.Done = &setup.RestoreState{Backup: info.ID, Kept: "etcd.before-" + setup.Timestamp()}, false
			rec.Container.Recovering = true // which an older release knows too
		}
		rec.Container.Restoring.Declined = false
		if err := setup.InTurn(ctx, c.emptyQuorum, c.StartMember); err != nil {
			return err
		}
		m, err := c.ClusterMap(ctx)
		if err == nil && !m.Formed() {
			err = steps.Restore(ctx, func() error { return c.Start(ctx, setup.DaemonService.Name) })
		}
		if errors.Is(err, ErrDeclined) {
			rec.Container.Restoring.Declined = true
			return errors.Join(err, c.SaveRecord())
		}
		if err != nil {
			return err
		}
		rec.Container.Restoring, rec.Container.Hold, rec.Container.Recovering, rec.Done = nil, nil, false, true
		return c.SaveRecord()
	})
}

// Backups returns the daily backups on the container's volume, and those that undo a restore.
func Backups() []string {
	daily, _ := filepath.Glob(volumeStateDir + "/backup/*.bak")
	others, _ := filepath.Glob(volumeStateDir + "/*.bak")
	return append(daily, others...)
}

func verifyBackup(ctx context.Context, path, dailyDir string, unlock backup.Unlock) (info backup.Info, err error) {
	f, err := backupfile.Open(ctx, path, nil)
	if err == nil {
		defer f.Close()
		info, err = backup.Read(f, backup.Visitor{Unlock: unlock})
	}
	if err != nil && !errors.Is(err, backup.ErrLocked) {
		err = invalid("%w. The daily backups are in %s", err, dailyDir)
	}
	return info, err
}

// emptyQuorum keeps the quorum of a restore that is continued.
func (c *container) emptyQuorum(context.Context) error {
	return c.keepQuorumAs(c.Record.Container.Restoring.Kept)
}

// keepQuorumAs saves the record, and renames the member's directory unless it has done so before.
func (c *container) keepQuorumAs(name string) error {
	if err := c.SaveRecord(); err != nil {
		return err
	}
	dir := c.StatePath(setup.PlacementService.Name)
	if kept := filepath.Join(dir, name); !setup.Exists(kept) {
		err := ashlar.RenameFile(filepath.Join(dir, "etcd"), kept)
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.Join(os.MkdirAll(kept, 0o700), setup.SyncDir(dir), setup.SyncDir(c.StateDir))
		}
		if err != nil {
			return err
		}
	}
	return c.allowNewQuorum()
}

func (c *container) allowNewQuorum() error {
	return c.EditConfig(setup.PlacementService, func(text []byte) []byte { return setup.SetValue(text, "join-only", "false") })
}
