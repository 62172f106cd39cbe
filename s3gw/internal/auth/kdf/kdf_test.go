package kdf

import (
	"bytes"
	"encoding/hex"
	"testing"

	"golang.org/x/crypto/argon2"
)

func TestKeysHaveTheirFullCostByDefault(t *testing.T) {
	const want = "4ddcd8f60b98be21830cee5ef22701f9641a4418d04c0414aeff08876b34ab56" // RFC 7914, section 11
	if key, err := PBKDF2("Password", []byte("NaCl"), 80_000); err != nil || hex.EncodeToString(key) != want {
		t.Errorf("PBKDF2: %x, %v", key, err)
	}
	salt := []byte("some salt")
	if key := Argon2id("secret", salt, 256, 4); !bytes.Equal(key, argon2.IDKey([]byte("secret"), salt, 1, 256, 4, 32)) {
		t.Errorf("Argon2id: %x", key)
	}
}
