package keyring

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"

	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/sse"
)

// stretched is a secret after the slow derivation, whose salt is the same in all versions of a store's
// sealed keys. So a gateway derives once for each secret, and whoever guesses must derive for each guess.
type stretched struct {
	secret, salt string
	key          sse.Key
}

// derive is slow, unless the last call had the same arguments.
func (s *stretched) derive(secret string, salt []byte) error {
	if s.key != (sse.Key{}) && s.secret == secret && s.salt == string(salt) {
		return nil
	}
	key, err := kdf.FromRootSecret(secret, salt)
	if err == nil {
		*s = stretched{secret, string(salt), key}
	}
	return err
}

// sealer returns the key of the version that has a salt.
func (s *stretched) sealer(salt []byte) sse.Key { return s.expand(salt, "ashlar disk keys") }

// digest identifies the secret in a secretHistory.
func (s *stretched) digest() uint64 {
	sum := s.expand(nil, "ashlar secret history")
	return binary.BigEndian.Uint64(sum[:])
}

func (s *stretched) expand(salt []byte, purpose string) sse.Key {
	key, _ := hkdf.Key(sha256.New, s.key[:], salt, purpose, len(s.key)) // it fails only for other lengths
	return sse.Key(key)
}
