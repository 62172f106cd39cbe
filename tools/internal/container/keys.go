package container

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/setup"
)

// clusterSecretMin is the length of 128 bits in hexadecimal digits.
const clusterSecretMin = 32

// givenKeyring is the keyring of the environment.
type givenKeyring struct {
	text    []byte
	keys    []keyring.Key
	path    string // empty if it is derived
	derived bool   // from the cluster secret
}

// readGivenKeyring returns nil if there is neither a file nor a secret.
func readGivenKeyring(path, secret string) (_ *givenKeyring, err error) {
	given := &givenKeyring{path: path, derived: path == ""}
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

// followKeyring copies the environment's keyring to the volume. It never discards a key, and never
// replaces a newer keyring.
func (c *container) followKeyring() error {
	given, path := c.env.keyring, c.ConfigPath(setup.KeyringFile)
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
	case c.Record == nil || c.Record.Plan.ID == (ashlar.ClusterID{}): // nothing was encrypted yet
	case !given.derived && setup.IsOlderKeyring(given.text, old):
		c.Say("Warning: ASHLAR_KEYRING_FILE is older than %s, which stays in use. Update that file from this one, or remove the keys that it lacks with `ashlar keyring remove`.", path)
		return nil
	case !related && c.Record.Container.KeyringRejected: // the volume's keyring has sealed nothing
	case given.derived && (related || c.env.cluster == nil):
		c.Say("Warning: %s has keys that do not come from ASHLAR_CLUSTER_SECRET. Keep a copy of it, and name that in ASHLAR_KEYRING_FILE.", path)
		c.env.keyring = nil
		return nil
	case given.derived:
		return denied("the keyring of this store does not come from this ASHLAR_CLUSTER_SECRET: set the previous secret again, or name the keyring in ASHLAR_KEYRING_FILE")
	case !related:
		return denied("ASHLAR_KEYRING_FILE has none of the keys in %s, with which the objects are encrypted: name the store's keyring. "+
			"If this volume is older than a key rotation, add its keys at the top of that file", path)
	}
	if len(dropped) > 0 {
		if err := c.SetAside(path, given.text); err != nil {
			return err
		}
	}
	return ashlar.WriteFile(path, given.text, 0o600)
}

// noteKeyring records whether the gateway has found that the volume's keyring is not the cluster's.
// While that is so, the container follows changes of ASHLAR_KEYRING_FILE without a restart.
func (c *container) noteKeyring(rejected bool) error {
	if state := c.Record.Container; state.KeyringRejected != rejected {
		state.KeyringRejected = rejected
		if err := c.SaveRecord(); err != nil {
			return err
		}
	}
	was := c.env.keyring
	if !rejected || was == nil || was.derived {
		return nil
	}
	given, err := readGivenKeyring(was.path, "")
	if err != nil || bytes.Equal(given.text, was.text) { // it may be half written
		return nil
	}
	c.env.keyring = given
	return c.followKeyring()
}

// keySource is what the operator must keep.
func (c *container) keySource() string {
	switch {
	case c.env.keyring == nil:
		return filepath.Join(c.home, "config", setup.KeyringFile)
	case c.env.keyring.derived:
		return "ASHLAR_CLUSTER_SECRET"
	}
	return "ASHLAR_KEYRING_FILE"
}
