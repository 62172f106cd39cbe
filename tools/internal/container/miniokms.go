package container

import (
	"bytes"
	"encoding/base64"
	"fmt"

	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/encryption/keyfile"
	"ashlar/tools/internal/setup"
)

// checkKMSKey reports whether the keyring lacks the key of MINIO_KMS_SECRET_KEY. It precedes the sealing, because
// a value that changes from start to start must never become the only way to the keyring.
func (c *container) checkKMSKey() (lacks bool, err error) {
	path := c.ConfigPath(setup.KeyringFile)
	if c.env.minio == nil || c.env.minio.KMSKey.Name == "" || !setup.Exists(path) { // sealVolume explains a missing keyring
		return false, nil
	}
	if c.env.config[setup.GatewayService]["vault"] != nil {
		return false, invalid("remove %s: with [vault] in ASHLAR_GATEWAY_CONFIG, the keys belong in Vault. If it has sealed the volume, rename it to %s for one start", kmsVariable, previousVariable)
	}
	text, err := textfile.Read(path)
	if err != nil {
		return false, err
	}
	ring, err := keyring.Parse(text)
	if err != nil {
		return false, denied("%s is damaged: %w. Restore it from your copy", path, err)
	}
	key, shared := c.env.minio.KMSKey, c.env.keyring != nil || c.env.cluster != nil // the volume has only a copy of the keyring
	switch {
	case !ring.Has(key.Name) && shared:
		return false, invalid("%s cannot add a key to a keyring that you supply or that a cluster shares. Remove the variable, or name in ASHLAR_KEYRING_FILE "+
			"the output of `ashlar keyring export` with the further line \"kms %s KEY\", with a key from `openssl rand -base64 32`", kmsVariable, key.Name)
	case !ring.Has(key.Name):
		return true, nil
	case !shared && !bytes.Contains(text, base64.StdEncoding.AppendEncode(nil, key.Secret)):
		return false, denied("the keyring has another key named %s than %s: set the previous value again, or give the new key a new name", key.Name, kmsVariable)
	}
	return false, nil
}

// addKMSKey never changes or removes a key, so objects keep theirs when the variable changes.
func (c *container) addKMSKey() error {
	key := c.env.minio.KMSKey
	err := keyfile.Edit(c.ConfigPath(setup.KeyringFile), func(text []byte) ([]byte, error) {
		text = fmt.Appendf(bytes.TrimSuffix(text, []byte("\n")), "\n%s %s %s\n", keyring.KindKMS, key.Name, base64.StdEncoding.EncodeToString(key.Secret))
		_, err := keyring.Parse(text)
		return text, err
	})
	if err == nil {
		c.Say("Added the SSE-KMS key %s to the keyring.", key.Name)
	}
	return err
}
