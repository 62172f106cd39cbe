package container

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"path/filepath"

	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/encryption/keyfile"
	"ashlar/tools/internal/setup"
)

// followKMSKey adds the key of MINIO_KMS_SECRET_KEY to the keyring. It never changes or removes a
// key, so stored objects do not depend on the variable.
func (c *container) followKMSKey() error {
	key, path := c.env.minio.KMSKey, c.ConfigPath(setup.KeyringFile)
	if key.Name == "" || !setup.Exists(path) { // writeGateway explains a missing keyring
		return nil
	}
	if c.env.config[setup.GatewayService]["vault"] != nil {
		return invalid("remove MINIO_KMS_SECRET_KEY: with [vault] in ASHLAR_GATEWAY_CONFIG, the keys belong in Vault")
	}
	text, err := textfile.Read(path)
	if err != nil {
		return err
	}
	ring, err := keyring.Parse(text)
	if err != nil {
		return denied("%s is damaged: %w. Restore it from your copy", path, err)
	}
	secret := base64.StdEncoding.AppendEncode(nil, key.Secret)
	switch {
	case ring.Has(key.Name):
		if !bytes.Contains(text, secret) {
			c.Say("Warning: the value of MINIO_KMS_SECRET_KEY has no effect, because the keyring already has another key named %s. For a new key, use a new name.", key.Name)
		}
	case c.env.keyring != nil || c.env.cluster != nil: // the volume has only a copy of the keyring
		return invalid("MINIO_KMS_SECRET_KEY cannot add a key to a keyring that you supply or that a cluster shares. Remove the variable, or name in ASHLAR_KEYRING_FILE "+
			"a copy of %s with the further line \"kms %s KEY\", with a key from `openssl rand -base64 32`", path, key.Name)
	default:
		err := keyfile.Edit(path, func(text []byte) ([]byte, error) {
			text = fmt.Appendf(bytes.TrimSuffix(text, []byte("\n")), "\n%s %s %s\n", keyring.KindKMS, key.Name, secret)
			_, err := keyring.Parse(text)
			return text, err
		})
		if err != nil {
			return err
		}
		c.Say("Added the SSE-KMS key %s to the keyring. If you have a copy of the keyring, renew it.", key.Name)
	}
	c.Say("Warning: MINIO_KMS_SECRET_KEY does not protect this volume. The keys are in %s, so whoever has the volume can read the objects. "+
		"To keep the keys elsewhere, replace the variable with [vault] in ASHLAR_GATEWAY_CONFIG: see configuration.md.", filepath.Join(c.home, "config", setup.KeyringFile))
	return nil
}
