package recovery

// The restore of a backup must not undo a revocation. The state that it replaces is still in the journal on the
// data disks, also if every state directory is lost: a new journal begins only when the restore is complete.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/recovery/journalread"
)

// RestoreBackup is backup.Restore, but access keys and certificates that were revoked since the backup stay
// so. It needs Place, Hosts, StartHosts and Out. An encrypted backup needs UnlockBackup, and one of version 6
// what opens the keys on the data disks.
func (r *Run) RestoreBackup(ctx context.Context, open func() (io.ReadCloser, error)) (backup.Info, error) {
	defer r.out().Clear()
	return backup.RestoreAmended(ctx, r.Place, r.Hosts.Shards, open, r.StartHosts, revocations{r, open}, r.UnlockBackup)
}

// revocations implements backup.Amendment.
type revocations struct {
	*Run
	open func() (io.ReadCloser, error)
}

func (revocations) Begun(ctx context.Context, rows meta.Store, run ashlar.ID) (bool, error) {
	return directory.Carried(ctx, rows, run)
}

func (r revocations) Apply(ctx context.Context, rows meta.Store, run ashlar.ID, info backup.Info) error {
	disks, set, err := r.openJournal(ctx)
	if err == nil {
		if err := r.approveRestore(ctx, r.open, set); err != nil {
			return err
		}
		err = r.carryOver(ctx, rows, run, info, disks, set)
	}
	if err != nil {
		return fmt.Errorf("cannot carry over the revocations since the backup: %w\nRun the command again to continue", err)
	}
	return nil
}

func (r revocations) openJournal(ctx context.Context) ([]Disk, *journalread.Set, error) {
	if err := r.awaitIndexes(ctx); err != nil {
		return nil, nil, err
	}
	// Only a backup of version 6 lacks the key. If none is found, the journal shows whether one is needed.
	if err := r.unlock(ctx, r.Place.Map()); err != nil && !errors.As(err, new(Refusal)) {
		r.say("Warning: %v.", err)
	}
	disks, err := r.running(ctx, r.Place.Map())
	if err != nil {
		return nil, nil, err
	}
	set := r.newSet()
	add(set, disks)
	return disks, set, nil
}

func (r revocations) carryOver(ctx context.Context, rows meta.Store, run ashlar.ID, info backup.Info, disks []Disk, set *journalread.Set) error {
	newest, err := r.revokeCertificates(ctx, set, run, info)
	if err != nil && !errors.Is(err, journal.ErrNoKey) {
		return err
	}
	present, complete, err := r.readOpened(ctx, set)
	if err := cmp.Or(err, r.failed.check()); err != nil { // a failure has been taken for damage
		return err
	}
	unread := slices.ContainsFunc(disks, func(d Disk) bool { return len(d.undescribed) > 0 })
	if _, groups := missing(cmp.Or(newest, info.Map), idsOf(disks)); groups > 0 || unread || !complete {
		complete = false
		r.say("Warning: the journal on the disks is incomplete, so revocations since the backup may be missing from it. Repeat them.")
	}
	var keys []store.Keys
	if r.Keyring != nil {
		keys = append(keys, r.Keyring)
	}
	if r.Vault != nil {
		keys = append(keys, r.Vault)
	}
	return present.CarryOver(ctx, rows, run, complete, func(done string) { r.say("%s", done) }, keys...)
}

// revokeCertificates gives the quorum the revocations and the names key of the cluster maps in the journal. It returns
// the newest map.
func (r revocations) revokeCertificates(ctx context.Context, set *journalread.Set, run ashlar.ID, info backup.Info) (*topology.Map, error) {
	maps, err := set.Maps(ctx)
	if err != nil {
		return nil, err
	}
	newest, amended := info.Map, info.Map.Clone()
	for _, m := range maps {
		if m.Err != nil || m.Map.Cluster != info.Map.Cluster {
			continue
		}
		if m.Map.Epoch > newest.Epoch && m.Map.Laid() {
			newest = m.Map
		}
		for _, v := range m.Map.Revoked {
			covers := func(has topology.Revocation) bool {
				return has.Role == v.Role && has.Name == v.Name && !has.Until.Before(v.Until)
			}
			if !slices.ContainsFunc(amended.Revoked, covers) {
				amended.Revoked = append(amended.Revoked, v)
				r.say("The %s certificates of %q stay revoked.", v.Role, v.Name)
			}
		}
	}
	if newest.HidesNames() { // a backup of version 6 lacks the key
		amended.Keys.Names, amended.Stored = newest.Keys.Names, amended.Stored|topology.StoresHiddenNames
	}
	if len(amended.Revoked) == len(info.Map.Revoked) && amended.Keys == info.Map.Keys {
		return newest, nil
	}
	return newest, r.Place.Restore(ctx, info.ID, run, info.Created, amended)
}

// readOpened is readRevocations, but leaves out what no key opens if the operator has accepted that.
func (r revocations) readOpened(ctx context.Context, set *journalread.Set) (present directory.Revocations, complete bool, err error) {
	present, complete, err = readRevocations(ctx, set)
	switch {
	case err != nil && !errors.Is(err, journal.ErrNoKey), err == nil && set.MissingKey() == nil:
		return present, complete, err
	case !r.AcceptMissingKeys:
		return nil, false, errors.New("they are in the encrypted journal, and neither the keyring nor the root secret of this server opens it.\n" + r.VaultAdvice() +
			"Name the cluster's keyring with --keyring, or a file with the present root secret with --secret-file. " +
			"If it is lost, pass --accept-missing-keys, and repeat the revocations afterwards")
	}
	return present, false, nil
}

// readRevocations reads shard 0. Without a usable checkpoint, it takes the changes that are left.
func readRevocations(ctx context.Context, set *journalread.Set) (present directory.Revocations, complete bool, err error) {
	sh, err := set.Shard(ctx, 0)
	switch {
	case absent(err):
		sh = set.Changes(ctx, 0, 0)
	case err != nil:
		return nil, false, err
	default:
		complete = len(sh.Gaps) == 0
	}
	present = directory.Revocations{}
	err = sh.EachBaseRow(ctx, func(row meta.Row) error {
		present.See(row.Key, row.Value)
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	err = sh.EachChange(ctx, func(_ int, key, value []byte) error {
		present.See(key, value)
		return nil
	})
	return present, complete, err
}
