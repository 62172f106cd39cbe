package keyring

import (
	"bytes"
	"strings"
	"testing"
)

func TestHTTPSSecretOutlivesTheFirstKey(t *testing.T) {
	first, second := "sse-s3 a "+strings.Repeat("A", 43)+"=\n", "sse-s3 b "+strings.Repeat("B", 42)+"A=\n"
	secret := func(text string) []byte {
		r, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		secret, err := r.HTTPSSecret()
		if err != nil {
			t.Fatal(err)
		}
		return secret
	}
	text, err := WithHTTPSSecret([]byte(first))
	if again, _ := WithHTTPSSecret(text); err != nil || !bytes.Equal(again, text) {
		t.Fatalf("%q, then %q, %v", text, again, err)
	}
	rotated := strings.Replace(string(text), first, second, 1)
	if want := secret(first); !bytes.Equal(secret(first+second), want) || !bytes.Equal(secret(rotated), want) || bytes.Equal(secret(second), want) {
		t.Error("the secret does not follow the line, or else the first key")
	}
	for _, bad := range []string{"https-ca AAAA\n", string(text) + rotated} {
		if _, err := Parse([]byte(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestKeyringsWithDifferentCAsDiffer(t *testing.T) {
	key := "sse-s3 a " + strings.Repeat("A", 43) + "=\n"
	same, _ := WithHTTPSSecret([]byte(key))
	digests := map[string]bool{}
	for i, text := range []string{string(same), key, "https-ca " + strings.Repeat("B", 42) + "A=\n" + key, "https-ca " + strings.Repeat("C", 42) + "A=\n" + key} {
		r, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		digests[r.digest()] = true
		if len(digests) != max(i, 1) {
			t.Errorf("%d digests after %q", len(digests), text)
		}
	}
}
