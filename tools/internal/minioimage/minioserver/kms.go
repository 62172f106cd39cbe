package minioserver

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"regexp"
	"strings"
)

const kmsKeyBytes = 32

// KMSKey is the key for SSE-KMS that MINIO_KMS_SECRET_KEY asks for.
type KMSKey struct {
	Name string
	// Secret is derived from the variable. It is in the keyring, and must not open MinIO's old data.
	Secret []byte
	// Sealing is derived from it too, but is in no keyring, so that an export does not open the volume.
	Sealing []byte
}

// validKeyName has no slash, because a key named aws/s3/first would hide the one that stored objects need.
var validKeyName = regexp.MustCompile(`^[\w.-]{1,128}$`)

// ParseKMSKey reads a value of MINIO_KMS_SECRET_KEY. It reports false for any other string.
func ParseKMSKey(value string) (KMSKey, bool) {
	name, encoded, _ := strings.Cut(value, ":")
	given, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(given) != kmsKeyBytes || !validKeyName.MatchString(name) {
		return KMSKey{}, false
	}
	secret, err := hkdf.Key(sha256.New, given, nil, "ashlar kms "+name, kmsKeyBytes)
	sealing, _ := hkdf.Key(sha256.New, given, nil, "ashlar volume "+name, kmsKeyBytes) // it fails as the first does
	return KMSKey{Name: name, Secret: secret, Sealing: sealing}, err == nil
}

// KMSKeyOf returns the key that an environment names, or one without a name if it names no valid one.
func KMSKeyOf(environ []string) KMSKey {
	v, err := readVariables(environ)
	if t := (translation{variables: v}); err == nil && t.readKMSKey() == nil {
		return t.KMSKey
	}
	return KMSKey{}
}

func (t *translation) readKMSKey() error {
	value, err := t.variables.takeOrFile("MINIO_KMS_SECRET_KEY")
	if err != nil || value == "" {
		return err
	}
	var ok bool
	if t.KMSKey, ok = ParseKMSKey(value); !ok {
		return errors.New("MINIO_KMS_SECRET_KEY: want NAME:KEY, with a name of letters, digits, dots, hyphens and underscores, and a key from `openssl rand -base64 32`")
	}
	if isOn(t.variables["MINIO_KMS_AUTO_ENCRYPTION"]) {
		delete(t.variables, "MINIO_KMS_AUTO_ENCRYPTION")
		t.note("For MINIO_KMS_AUTO_ENCRYPTION, buckets encrypt with SSE-S3 by default, and this key seals its keyring. `mc encrypt set` selects SSE-KMS.")
	}
	return nil
}
