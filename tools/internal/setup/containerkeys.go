package setup

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"ashlar"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
)

// clusterSecretMin is the length of 128 bits in hexadecimal digits.
const clusterSecretMin = 32

// givenKeyring is the keyring of the environment.
type givenKeyring struct {
	text    []byte
	keys    []keyring.Key
	derived bool // from the cluster secret
}

// readGivenKeyring returns nil if there is neither a file nor a secret.
func readGivenKeyring(path, secret string) (_ *givenKeyring, err error) {
	given := &givenKeyring{derived: path == ""}
	switch {
	case path != "":
		given.text, err = textfile.Read(path)
	case secret != "":
		var key []byte
		key, err = hkdf.Key(sha256.New, []byte(secret), nil, "ashlar keyring", 32)
		given.text = fmt.Appendf(nil, "sse-s3 first %s\n", base64.StdEncoding.EncodeToString(key))
	default:
		return nil, nil
	}
	ring, malformed := keyring.Parse(given.text)
	if err := errors.Join(err, malformed); err != nil {
		return nil, invalid("ASHLAR_KEYRING_FILE: %w", err)
	}
	if !ring.Seals(store.SSES3) {
		return nil, invalid("ASHLAR_KEYRING_FILE: %s has no sse-s3 key: add the line \"sse-s3 first KEY\", with a key from `openssl rand -base64 32`", path)
	}
	given.keys = ring.Keys()
	return given, nil
}

// followKeyring copies the environment's keyring to the volume. It never discards a key.
func (c *container) followKeyring() error {
	given, path := c.env.keyring, c.config(keyringFile)
	if given == nil {
		return nil
	}
	old, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ashlar.WriteFile(path, given.text, 0o600)
	} else if err != nil || bytes.Equal(old, given.text) {
		return err
	}
	ring, err := keyring.Parse(old)
	if err != nil {
		return denied("%s is damaged: %w. Move it away, and it is written again", path, err)
	}
	dropped := slices.DeleteFunc(slices.Clone(ring.Keys()), func(k keyring.Key) bool { return slices.Contains(given.keys, k) })
	related := len(dropped) < len(ring.Keys())
	switch {
	case c.record == nil || c.record.Plan.ID == (ashlar.ClusterID{}): // nothing was encrypted yet
	case given.derived && (related || c.env.cluster == nil):
		c.say("Warning: %s has keys that do not come from ASHLAR_CLUSTER_SECRET. Keep a copy of it, and name that in ASHLAR_KEYRING_FILE.", path)
		c.env.keyring = nil
		return nil
	case given.derived:
		return denied("the keyring of this store does not come from this ASHLAR_CLUSTER_SECRET: set the previous secret again, or name the keyring in ASHLAR_KEYRING_FILE")
	case !related:
		return denied("ASHLAR_KEYRING_FILE has none of the keys in %s, with which the objects are encrypted: name the store's keyring", path)
	}
	if len(dropped) > 0 {
		if err := c.setAside(path, given.text); err != nil {
			return err
		}
	}
	return ashlar.WriteFile(path, given.text, 0o600)
}

// keySource is what the operator must keep.
func (c *container) keySource() string {
	switch {
	case c.env.keyring == nil:
		return c.config(keyringFile)
	case c.env.keyring.derived:
		return "ASHLAR_CLUSTER_SECRET"
	}
	return "ASHLAR_KEYRING_FILE"
}
