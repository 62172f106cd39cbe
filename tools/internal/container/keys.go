package container

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"ashlar"
	"ashlar/internal/secrets"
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

func deriveKeyring(secret string) []byte {
	key := secrets.Key{Secret: []byte(secret)}.Derive("keyring")
	return fmt.Appendf(nil, "sse-s3 first %s\n", base64.StdEncoding.EncodeToString(key))
}

// readGivenKeyring returns nil if there is neither a file nor a secret.
func readGivenKeyring(path, secret string) (_ *givenKeyring, err error) {
	given := &givenKeyring{path: path, derived: path == ""}
	switch {
	case path != "":
		if stored, _ := os.ReadFile(path); secrets.IsSealed(stored) {
			return nil, invalid("ASHLAR_KEYRING_FILE: %s is a sealed file of a volume: name the output of `ashlar keyring export` instead", path)
		}
		given.text, err = textfile.Read(path)
	case secret != "":
		given.text = deriveKeyring(secret)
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

// isUnused reports whether nothing was encrypted with the volume's keyring yet.
func (c *container) isUnused() bool {
	return c.Record == nil || c.Record.Plan.ID == (ashlar.ClusterID{})
}

// followKeyring copies the environment's keyring to the volume. It never discards a key, and never
// replaces a newer keyring.
func (c *container) followKeyring() error {
	given, path := c.env.keyring, c.ConfigPath(setup.KeyringFile)
	old, err := textfile.Read(path)
	unused := c.isUnused()
	switch {
	case lacksKey(err) && (given == nil || !unused && !c.Record.Container.KeyringRejected):
		return missingKey(err, path, c.env.supplied)
	case given == nil:
		return nil // the gateway reports any other error
	case lacksKey(err):
		if err := c.SetAside(path, nil); err != nil {
			return err
		}
		return writeSealed(path, given.text)
	case errors.Is(err, fs.ErrNotExist):
		return writeSealed(path, given.text)
	case err != nil || bytes.Equal(old, given.text):
		return err
	}
	ring, err := keyring.Parse(old)
	if err != nil {
		return denied("%s is damaged: %w. Move it away, and it is written again", path, err)
	}
	dropped := slices.DeleteFunc(slices.Clone(ring.Keys()), func(k keyring.Key) bool { return slices.Contains(given.keys, k) })
	related := len(dropped) < len(ring.Keys())
	switch {
	case unused:
	case !given.derived && setup.IsOlderKeyring(given.text, old):
		c.Say("Warning: ASHLAR_KEYRING_FILE is older than %s, which stays in use. Update that file from `ashlar keyring export`, or remove the keys that it lacks with `ashlar keyring remove`.", path)
		return nil
	case !related && c.Record.Container.KeyringRejected: // the volume's keyring has sealed nothing
	case given.derived && (related || c.env.cluster == nil):
		if c.env.cluster != nil {
			c.Say("Warning: %s has keys that a new container would lack. Name the output of `ashlar keyring export` in ASHLAR_KEYRING_FILE.", path)
		}
		c.env.keyring = nil
		return nil
	case given.derived:
		return denied("the keyring of this store does not come from this ASHLAR_CLUSTER_SECRET: set the previous secret again, or name the keyring in ASHLAR_KEYRING_FILE")
	case !related:
		return denied("ASHLAR_KEYRING_FILE has none of the keys in %s, with which the objects are encrypted: name the store's keyring. "+
			"If this volume is older than a key rotation, add its keys at the top of that file", path)
	}
	if len(dropped) > 0 {
		if err := c.keepKeyring(old); err != nil {
			return err
		}
	}
	return writeSealed(path, given.text)
}

// keepKeyring saves the keys of a keyring that is about to be replaced.
func (c *container) keepKeyring(old []byte) error {
	path := c.ConfigPath(setup.KeyringFile)
	kept := path + ".before-" + setup.Timestamp()
	c.Say("Kept the previous %s as %s.", path, kept)
	return writeSealed(kept, old)
}

// noteKeyring records whether the gateway has found that the volume's keyring is not the cluster's.
// While that is so, a change of ASHLAR_KEYRING_FILE makes the container start again.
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
	return errRestart // the sealed files and the recovery secret follow the key too
}
