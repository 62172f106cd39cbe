package session

import (
	"crypto/rand"
	"slices"
)

// sealedMark is authenticated with a sealed value, so that none can pass for a token.
const sealedMark = "value of "

// Seal encrypts a value that is stored for an owner. The result is a salt and the ciphertext.
func Seal(s Secret, owner, value string) ([]byte, error) {
	salt := make([]byte, saltBytes)
	rand.Read(salt)
	aead, _, err := derive(s, salt)
	if err != nil {
		return nil, err
	}
	return aead.Seal(slices.Clip(salt), make([]byte, aead.NonceSize()), []byte(value), []byte(sealedMark+owner)), nil
}

// Unseal reverses Seal.
func Unseal(s Secret, owner string, sealed []byte) (string, error) {
	if len(sealed) < saltBytes {
		return "", ErrInvalid
	}
	aead, _, err := derive(s, sealed[:saltBytes])
	if err != nil {
		return "", err
	}
	value, err := aead.Open(nil, make([]byte, aead.NonceSize()), sealed[saltBytes:], []byte(sealedMark+owner))
	return string(value), err
}
