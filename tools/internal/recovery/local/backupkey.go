package local

import (
	"context"
	"strings"

	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
	"ashlar/s3gw/keyring"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/recovery"
)

// BackupKey returns what finds the key of an encrypted backup: in the cluster map if Place is set, in the backup,
// or on the data disks. It keeps the key, because a restore stops the services that may hold the secrets.
func (r *Recovery) BackupKey(ctx context.Context) backup.Unlock {
	return func(lock backup.Lock) (_ []byte, err error) {
		if !lock.Fits(r.backupKey) && r.Place != nil {
			r.backupKey = r.Place.Map().NamesKey()
		}
		if !lock.Fits(r.backupKey) {
			r.backupKey, err = r.findBackupKey(ctx, lock)
		}
		return r.backupKey, err
	}
}

func (r *Recovery) findBackupKey(ctx context.Context, lock backup.Lock) ([]byte, error) {
	var failures []string // of sources that are only tried
	note := func(err error) {
		if err != nil {
			failures = append(failures, "\nAlso: "+err.Error())
		}
	}
	own, err := r.backupOpeners()
	if err != nil && r.NamesAKey() {
		return nil, err
	}
	note(err)
	sealed, err := keyring.ParseSealed(string(lock.Sealed))
	note(err)
	if err == nil {
		if names := own.OpenNames(ctx, sealed, ""); lock.Fits(names) {
			return names, nil
		}
	}
	// The names key never changes, so the present keys on the disks open a backup from before any rotation.
	var found *recovery.DiskKeys
	devices, err := KeySource{Target: r.Target, Devices: r.Devices}.devices()
	if err == nil && (own.Keyring != nil || own.Secret != "" || own.Vault != nil) {
		found, err = recovery.FindKeys(ctx, devices, lock.Cluster.String())
	}
	note(err)
	next := "Name a keyring of its time with --keyring. Or run the command on a server with data disks of that cluster (--devices), " +
		"and name a file with the present root secret with --secret-file"
	if found != nil {
		if names := own.OpenNames(ctx, found.Sealed, own.Secret); lock.Fits(names) {
			return names, nil
		}
		next = "Name a file with the present root secret with --secret-file, or a keyring of its time or of today with --keyring"
	}
	if sealed != nil && sealed.ByVault != nil && own.Vault == nil && own.VaultErr == nil {
		next = "To use its key server, run the command where gateway.toml has [vault], without --keyring and --secret-file.\n" + next
	}
	return nil, exit.Errorf(exit.Rejected, "%w, and no key here opens it. It is of cluster %q.\n%s%s%s",
		backup.ErrLocked, lock.Name, own.VaultAdvice(), next, strings.Join(failures, ""))
}

// OpensJournal returns an error unless Restore will find a key to the journal of a running cluster, or needs none.
func (r *Recovery) OpensJournal(ctx context.Context, m *topology.Map) error {
	if r.AcceptMissingKeys {
		return nil
	}
	if err := r.ReadNamedKeys(); err != nil {
		return err
	}
	own := &Recovery{Target: r.Target, KeyringFile: r.KeyringFile, SecretFile: r.SecretFile}
	own.Keyring, own.Secret, own.Vault = r.Keyring, r.Secret, r.Vault
	_ = own.ownKeyring() // as in Restore
	found, err := recovery.ParseKeys(m.Keys)
	if found == nil || own.OpenNames(ctx, found.Sealed, own.Secret) != nil {
		return err
	}
	return exit.Errorf(exit.Rejected, "nothing was changed, because the revocations since the backup are in the encrypted journal, and no key here opens it.\n"+
		"%sName the cluster's keyring with --keyring, or a file with the present root secret with --secret-file. "+
		"If it is lost, pass --accept-missing-keys, and repeat the revocations afterwards", own.VaultAdvice())
}

// NamesAKey reports whether the operator has named a keyring or a secret.
func (r *Recovery) NamesAKey() bool { return r.KeyringFile != "" || r.SecretFile != "" }

// backupOpeners returns the named keyring and secret, or else those of this server or of the dev cluster.
// It never mixes them, so that an operator can test a key.
func (r *Recovery) backupOpeners() (own *Recovery, err error) {
	own = &Recovery{Target: r.Target}
	switch {
	case !r.NamesAKey() && r.Target.IsDev():
		return own, own.readKeyring(dev.KeyringOf(r.Target.Dir))
	case !r.NamesAKey():
		return own, own.ownKeyring()
	}
	err = r.ReadNamedKeys()
	if r.SecretFile != "" {
		own.Secret = r.Secret
	}
	if r.KeyringFile != "" {
		own.Keyring = r.Keyring
	}
	return own, err
}
