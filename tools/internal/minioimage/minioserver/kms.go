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
	// Secret is derived from the variable. It is stored on the volume, and must not open MinIO's old data.
	Secret []byte
}

// validKeyName has no slash, because a key named aws/s3/first would hide the one that stored objects need.
var validKeyName = regexp.MustCompile(`^[\w.-]{1,128}$`)

func (t *translation) readKMSKey() error {
	value, err := t.variables.takeOrFile("MINIO_KMS_SECRET_KEY")
	if err != nil || value == "" {
		return err
	}
	name, encoded, _ := strings.Cut(value, ":")
	given, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(given) != kmsKeyBytes || !validKeyName.MatchString(name) {
		return errors.New("MINIO_KMS_SECRET_KEY: want NAME:KEY, with a name of letters, digits, dots, hyphens and underscores, and a key from `openssl rand -base64 32`")
	}
	if isOn(t.variables["MINIO_KMS_AUTO_ENCRYPTION"]) {
		delete(t.variables, "MINIO_KMS_AUTO_ENCRYPTION")
		t.note("Warning: MINIO_KMS_AUTO_ENCRYPTION has no effect. Buckets encrypt with SSE-S3 by default; `mc encrypt set` selects SSE-KMS.")
	}
	t.KMSKey.Name = name
	t.KMSKey.Secret, err = hkdf.Key(sha256.New, given, nil, "ashlar kms "+name, kmsKeyBytes)
	return err
}
