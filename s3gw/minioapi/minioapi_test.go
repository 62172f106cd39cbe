package minioapi

import (
	"bytes"
	"strings"
	"testing"

	"ashlar/s3gw/policy"
)

// The tests of the import open bodies that a real MinIO has sealed.
func TestSealedBodiesOpenOnlyIntact(t *testing.T) {
	key, err := derive("secret", make([]byte, saltBytes), pbkdf2AES)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{1, fragmentBytes - 1, fragmentBytes, fragmentBytes + 1, 3 * fragmentBytes} {
		text := bytes.Repeat([]byte{'x'}, n)
		body := key.Seal(text)
		if got, err := key.Open(body); err != nil || !bytes.Equal(got, text) {
			t.Errorf("%d bytes: %v", n, err)
		}
		for _, kept := range []int{0, headBytes + nonceBytes, len(body) - 1, headBytes + nonceBytes + fragmentBytes + tagBytes} {
			if _, err := key.Open(body[:min(kept, len(body)-1)]); err == nil {
				t.Errorf("%d bytes open when they are cut at %d", n, kept)
			}
		}
	}
}

func TestStoredPolicy(t *testing.T) {
	of := func(statement string) string { return `{"Version":"2012-10-17","Statement":[{` + statement + `}]}` }
	const all = `,"Resource":"arn:aws:s3:::*"`
	for doc, problem := range map[string]string{
		"\uFEFF" + of(`"effect":"Allow","action":"s3:Get*","Principal":"*","Comment":1`+all): "",
		of(`"Effect":"Allow","Action":["admin:*","kms:Status"]`):                             "",
		of(`"Effect":"Allow","Action":["s3:PutObjectAcl","s3:HeadBucket"]` + all):            "",
		of(`"Effect":"Deny","Action":"s3:PutObjectAcl"` + all):                               "not one of MinIO's",
		of(`"Effect":"Allow","NotAction":"s3:DeleteObjekt"` + all):                           "not one of MinIO's",
		of(`"Effect":"Deny","Action":"iam:*"` + all):                                         "not one of MinIO's",
		of(`"Effect":"Allow","Action":["s3:*","admin:*"]`):                                   "a statement of its own",
		of(`"Effect":"Allow","Action":7`):                                                    "not a policy",
		of(`"Effect":"Allow",`):                                                              "line 1",
		`{"Statement":[]}`:                                                                   "Version",
		`null`:                                                                               "Version",
	} {
		text, err := StoredPolicy([]byte(doc))
		if err == nil {
			_, err = policy.Parse([]byte(text), policy.Identity, "")
		}
		if (err == nil) != (problem == "") || err != nil && !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: got %v, want %q", doc, err, problem)
		}
		if err != nil {
			continue
		}
		shown, _ := ShownPolicy(text)
		if again, err := StoredPolicy(shown); again != text {
			t.Errorf("%s comes back as %s: %v", text, again, err)
		}
	}
}
