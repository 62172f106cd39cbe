package container

// The keys that the environment supplies, and what follows from them.

import (
	"encoding/hex"
	"maps"
	"strings"
	"sync/atomic"

	"ashlar/internal/secrets"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/minioimage/minioserver"
)

const (
	kmsVariable      = "MINIO_KMS_SECRET_KEY"
	secretVariable   = "ASHLAR_CLUSTER_SECRET"
	previousVariable = "ASHLAR_PREVIOUS_KEY"

	// The names of secrets in memory.
	rootSecretName     = "root-secret"
	recoverySecretName = "recovery-secret"
)

// readSupplied prefers the keyring, because the other two variables may change while it stays. Those two seal with
// keys that no keyring has, so that an export does not open the keys that are added later.
func readSupplied(getenv func(string) string, given *givenKeyring, clusterSecret string, kms minioserver.KMSKey) (keys secrets.Keys, err error) {
	add := func(all []secrets.Key, current *secrets.Key) {
		keys.All = append(keys.All, all...)
		if keys.Current == nil {
			keys.Current = current
		}
	}
	if given != nil && !given.derived {
		add(secrets.InKeyring(given.text, "ASHLAR_KEYRING_FILE"))
	}
	if clusterSecret != "" {
		key := secrets.Key{From: secretVariable, Secret: []byte(clusterSecret)}
		derived, _ := secrets.InKeyring(deriveKeyring(clusterSecret), secretVariable) // ASHLAR_KEYRING_FILE may have sealed with it
		add(append(derived, key), &key)
	}
	if kms.Name != "" {
		key := secrets.Key{From: kmsVariable, Secret: kms.Sealing}
		add([]secrets.Key{key}, &key)
	}
	previous, err := valueOrFile(getenv, previousVariable)
	if previous = strings.TrimSpace(previous); previous == "" {
		return keys, err
	}
	text := []byte(previous)
	if _, err := keyring.Parse(text); err != nil {
		text = deriveKeyring(previous)
	}
	all, _ := secrets.InKeyring(text, previousVariable)
	all = append(all, secrets.Key{From: previousVariable, Secret: []byte(previous)})
	if kms, ok := minioserver.ParseKMSKey(previous); ok {
		all = append(all, secrets.Key{From: previousVariable, Secret: kms.Sealing})
	}
	add(all, nil)
	return keys, nil
}

// OfferKeys lets a command open the volume's files with its own variables, if no server shares its keys.
func OfferKeys(environ []string) {
	o := &Container{Environ: environ}
	var reading atomic.Bool // a variable may name a sealed file
	secrets.FallBackOn(func() []secrets.Key {
		if reading.Swap(true) {
			return nil
		}
		defer reading.Store(false)
		// A variable that cannot be read supplies no key, and the error for the sealed file names it.
		secret, _ := valueOrFile(o.getenv, "ASHLAR_CLUSTER_SECRET")
		given, _ := readGivenKeyring(o.getenv("ASHLAR_KEYRING_FILE"), "")
		keys, _ := readSupplied(o.getenv, given, strings.TrimSpace(secret), minioserver.KMSKeyOf(environ))
		return keys.All
	})
}

// recoverySecret takes the root secret's place for the keys on the data disks, so that a password does not open them.
func recoverySecret(key secrets.Key) string { return hex.EncodeToString(key.Derive("recovery secret")) }

// holdSecrets gives the services and the commands what the environment has.
func (c *container) holdSecrets() error {
	if c.keyringMayBeNamed() { // sealed with its own key, nothing could open it
		c.env.supplied.Current = nil
	}
	c.env.supplied.Dir = c.ConfigDir
	all := map[string]string{rootSecretName: c.env.secret}
	if key := c.env.supplied.Current; key != nil {
		all[recoverySecretName] = recoverySecret(*key)
	}
	if c.env.minio != nil {
		maps.Copy(all, c.env.minio.Secrets)
	}
	for name, secret := range all {
		if err := secrets.Hold(name, []byte(secret)); err != nil {
			return err
		}
	}
	return secrets.Use(c.env.supplied)
}
