package local

import (
	"context"
	"os"

	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/s3gw/transit"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/recovery"
)

// KeySource says where the keyring on the data disks is, and what opens it. Empty fields are completed from
// this server or from a dev cluster.
type KeySource struct {
	Target     connect.Target
	Devices    []string
	SecretFile string
	Ask        func(context.Context) (string, error)
}

// Keyring returns the text of the keyring.
func (s KeySource) Keyring(ctx context.Context) ([]byte, error) {
	sealed, err := s.find(ctx)
	switch {
	case err != nil:
		return nil, err
	case sealed == nil:
		return nil, recovery.Refusal("no sealed keys were found. Name the cluster's disks with --devices. Disks of version 6 or earlier have none")
	case !sealed.HasKeyring:
		return nil, recovery.Refusal("the keyring is kept off the data disks, by keyring-on-disks, a credential or [vault]: use your own copy")
	}
	if s.SecretFile != "" {
		secret, err := textfile.Secret(s.SecretFile)
		if err != nil {
			return nil, exit.Errorf(exit.Usage, "--secret-file: %w", err)
		}
		opened, err := sealed.Open(secret)
		if err != nil {
			return nil, err
		}
		return opened.Keyring, nil
	}
	if secret := ownSecret(s.Target); secret != "" {
		if opened, err := sealed.Open(secret); err == nil {
			return opened.Keyring, nil
		}
	}
	_, opened, err := sealed.OpenUnnamed(ctx, s.Ask)
	if err != nil {
		return nil, err
	}
	return opened.Keyring, nil
}

// devices returns the named devices, or else those of this server or of the dev cluster.
func (s KeySource) devices() ([]string, error) {
	switch {
	case len(s.Devices) > 0:
		return s.Devices, nil
	case s.Target.IsDev():
		return dev.DisksOf(s.Target.Dir)
	}
	var cfg daemon.Config
	if err := readIfThere("daemon", &cfg); err != nil || len(cfg.Disks) > 0 {
		return cfg.Disks, err
	}
	return []string{diskmgr.Auto}, nil
}

// find asks the quorum only if no local disk has keys, as on a server with only a gateway.
func (s KeySource) find(ctx context.Context) (*recovery.DiskKeys, error) {
	devices, err := s.devices()
	if err != nil {
		return nil, err
	}
	if found, err := recovery.FindKeys(ctx, devices, ""); found != nil || err != nil || len(s.Devices) > 0 {
		return found, err
	}
	if _, err := os.Stat(connect.GatewayFile); s.Target.IsDev() || len(s.Target.Members) == 0 && err != nil {
		return nil, nil
	}
	q, err := s.Target.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer q.Close()
	if err := q.Refresh(ctx); err != nil {
		return nil, err
	}
	return recovery.ParseKeys(q.Map().Keys)
}

// ownSecret returns the secret with which this server's gateway or a dev cluster seals keys, if it can be read.
func ownSecret(target connect.Target) string {
	if target.IsDev() {
		if remote, err := dev.Find(target.Dir); err == nil {
			return remote.Secret
		}
		return ""
	}
	var gateway s3gw.Config
	if readIfThere("gateway", &gateway) != nil {
		return ""
	}
	secret, _ := gateway.RecoverySecret() // a keyring may do instead
	return secret
}

// ReadNamedKeys reads SecretFile and KeyringFile if they are set. It does so once, because they may be pipes.
func (r *Recovery) ReadNamedKeys() (err error) {
	if r.SecretFile != "" && r.Secret == "" {
		if r.Secret, err = textfile.Secret(r.SecretFile); err != nil {
			return exit.Errorf(exit.Usage, "--secret-file: %w", err)
		}
	}
	if r.KeyringFile != "" && r.Keyring == nil {
		r.Keyring, err = keyring.Read(r.KeyringFile)
	}
	return err
}

// findSecrets gives the run what may open the data disks besides the keyring.
func (r *Recovery) findSecrets() {
	if r.SecretFile == "" {
		r.Secret = ownSecret(r.Target)
	}
	var gateway s3gw.Config
	if !r.Target.IsDev() && readIfThere("gateway", &gateway) == nil && gateway.Vault != nil {
		if vault, err := transit.New(*gateway.Vault); err == nil {
			r.Vault = vault
		} else {
			r.VaultErr = err
		}
	}
}
