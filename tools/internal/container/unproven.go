package container

// Version 6 ran a single container with any ASHLAR_CLUSTER_SECRET, so a script may create one for each container.
// Such a value must never become the only way to the keyring.

import (
	"bytes"
	"os"
	"slices"

	"ashlar/internal/secrets"
	"ashlar/tools/internal/setup"
)

// isForeignSecret reports whether the cluster secret is about to seal a keyring that does not come from it, and
// ASHLAR_PREVIOUS_KEY does not show that somebody wants that.
func (c *container) isForeignSecret(ring []byte) bool {
	key := c.env.supplied.Current
	return key != nil && key.From == secretVariable && c.env.cluster == nil && c.suppliedKey(previousVariable) == nil &&
		!bytes.Contains(ring, bytes.Fields(deriveKeyring(string(key.Secret)))[2])
}

func (c *container) suppliedKey(variable string) *secrets.Key {
	all := c.env.supplied.All
	if i := slices.IndexFunc(all, func(k secrets.Key) bool { return k.From == variable }); i >= 0 {
		return &all[i]
	}
	return nil
}

// isSecretUnproven takes the same value under another hostname for a proof. A mere restart keeps any variable.
func (c *container) isSecretUnproven() bool {
	if c.Record == nil || c.Record.Container.Cluster {
		return false
	}
	stored, _ := os.ReadFile(c.ConfigPath(setup.KeyringFile)) // a missing one proves nothing
	ring, _ := secrets.Open(stored)
	if !c.isForeignSecret(ring) || c.env.supplied.Current.Seals(stored) {
		return false
	}
	if seen := c.Record.Container.Unproven; seen != nil {
		return seen.KeyID != c.env.supplied.Current.ID() || seen.Hostname == c.env.hostname
	}
	return setup.Exists(c.ConfigPath(setup.SecretFile)) // only version 6 wrote that
}

// awaitProof notes the cluster secret, and does without it in this run.
func (c *container) awaitProof() error {
	c.Say("Warning: the keyring does not come from this %s, so that seals it only once a container with another hostname has the same value. "+
		"If you keep the value, seal it now: start once with that value in %s too.", secretVariable, previousVariable)
	c.Record.Container.Unproven = &setup.UnprovenSecret{KeyID: c.env.supplied.Current.ID(), Hostname: c.env.hostname}
	c.env.supplied.Current = c.suppliedKey(kmsVariable)
	if err := c.SaveRecord(); err != nil {
		return err
	}
	return c.holdSecrets()
}
