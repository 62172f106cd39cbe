package setup

import (
	"cmp"
	"context"

	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/recovery"
)

// withoutKeyring ends the errors of a recovery that has no keyring.
const withoutKeyring = "If the other servers of the cluster run, use --join-file instead. " +
	"If no copy is left, the objects are lost, also with --accept-missing-keys. To reuse the disks then, " + reuseDisks + ". See docs/tasks/recovery.md"

// reuseDisks is the remedy for disks of a cluster that will never return.
const reuseDisks = "erase each device with `blkdiscard --zeroout --force DEVICE`, delete the files of each directory, and run `ashlar setup`"

// recoveredKeyring returns the text of the cluster's keyring: that of a file if there is one and it has all
// keys of the data disks, and otherwise theirs. The secret that opens it stays the root secret.
func (r *Installer) recoveredKeyring(ctx context.Context, path string, sealed *recovery.DiskKeys) ([]byte, error) {
	onDisks := sealed != nil && sealed.HasKeyring
	var text []byte
	switch {
	case r.Options.Keyring != "" || Exists(path):
		ring, given, err := ReadKeyring(path)
		if err != nil {
			return nil, invalid("--keyring: %w", err)
		}
		text = given
		if !onDisks || !sealed.HasMoreThan(ring) {
			return text, nil
		}
	case sealed == nil:
		return nil, invalid("the keyring is missing, and the data disks do not have it, because version 6 or earlier has written them: name your copy with --keyring. " + withoutKeyring)
	case !onDisks:
		return nil, invalid("the keyring is missing, and was kept off the data disks: name your copy with --keyring. " + withoutKeyring)
	}
	ask := r.Options.AskSecret
	if text != nil {
		ask = nil
	}
	opened, err := r.openKeys(ctx, sealed, ask)
	if err != nil && text != nil { // the journal shows whether the copy is enough
		r.Say("The data disks have keys that %s lacks. To use their keyring, name the root secret with --root-secret-file.", path)
		return text, nil
	} else if err != nil {
		return nil, err
	}
	r.Say("Opened the keyring on the data disks.")
	return opened.Keyring, nil
}

// openKeys tries the secret that was named, or else that of a pasted export line, and then asks, unless ask is nil.
func (r *Installer) openKeys(ctx context.Context, sealed *recovery.DiskKeys, ask func(context.Context) (string, error)) (opened *keyring.Opened, err error) {
	o := &r.Options
	var secret string
	if file := cmp.Or(o.RootSecretFile, r.ConfigPath(SecretFile)); o.RootSecretFile != "" || Exists(file) {
		if secret, err = textfile.Secret(file); err != nil {
			return nil, invalid("root secret: %w", err)
		}
	}
	if secret != "" {
		opened, err = sealed.Open(secret)
	} else {
		secret, opened, err = sealed.OpenUnnamed(ctx, ask)
		if err == nil && opened.RootAccessKey != "" {
			o.rootSecret = secret
		}
	}
	if err == nil {
		o.RootAccessKey = cmp.Or(o.RootAccessKey, opened.RootAccessKey)
	}
	return opened, err
}
