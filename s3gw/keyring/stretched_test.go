package keyring

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"ashlar/s3gw/sse"
)

func TestAVersionNeedsTheSecretAndBothSalts(t *testing.T) {
	ring, _ := Parse([]byte(line(KindS3, "first")))
	w := wish{ring: ring, withKeyring: true, secret: Secret{Value: "secret"}}
	var with stretched
	text, err := w.seal(t.Context(), "g", sse.NewKey(), secretHistory{Salt: sse.NewSalt()}, &with)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		secret string
		change func(*Sealed)
		want   error
	}{
		"unchanged":          {"secret", func(*Sealed) {}, nil},
		"another secret":     {"other", func(*Sealed) {}, ErrSecret},
		"the version's salt": {"secret", func(s *Sealed) { s.Salt = sse.NewSalt() }, ErrSecret},
		"the store's salt":   {"secret", func(s *Sealed) { s.History.Salt = sse.NewSalt() }, ErrSecret},
	} {
		s, _ := ParseSealed(text)
		c.change(s)
		remembered := with
		for _, with := range []*stretched{{}, &remembered} {
			if _, err := s.open(c.secret, with); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		}
	}
	digest, sealer := binary.BigEndian.AppendUint64(nil, with.digest()), with.sealer(nil)
	if bytes.Contains(with.key[:], digest) || bytes.Contains(sealer[:], digest) {
		t.Error("the digest, which is not secret, shows a part of a key")
	}
}
