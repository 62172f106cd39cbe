package session

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func TestASealedValueOpensOnlyUnchangedForItsOwner(t *testing.T) {
	s := secret()
	sealed, err := Seal(s, "ann", "value")
	again, _ := Seal(s, "ann", "value")
	if err != nil || bytes.Equal(sealed, again) { // the nonce is fixed, so each needs its own key
		t.Fatalf("%x and %x: %v", sealed, again, err)
	}
	if got, err := Unseal(s, "ann", sealed); got != "value" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	expectClosed := func(what string, s Secret, owner string, sealed []byte) {
		if got, err := Unseal(s, owner, sealed); err == nil {
			t.Errorf("%s: opens as %q", what, got)
		}
	}
	expectClosed("another secret", secret(), "ann", sealed)
	expectClosed("another owner", s, "bob", sealed)
	for i := range sealed {
		changed := slices.Clone(sealed)
		changed[i] ^= 1
		expectClosed("a changed byte", s, "ann", changed)
		expectClosed("truncated", s, "ann", sealed[:i:i])
	}
}

// tokenWith seals any text, as another release may.
func tokenWith(t *testing.T, text string) Credentials {
	head := append([]byte{version}, make([]byte, saltBytes)...)
	aead, cred, err := derive(Secret{}, head[1:])
	if err != nil {
		t.Fatal(err)
	}
	cred.Token = encoding.EncodeToString(aead.Seal(slices.Clone(head), make([]byte, aead.NonceSize()), []byte(text), head))
	return cred
}

// A later release may add a bound to a session, which must not be overlooked.
func TestATokenWithUnknownFieldsIsInvalid(t *testing.T) {
	for text, valid := range map[string]bool{
		`{"s":"role"}{"h":"ann"}`: true, `{"s":"role","later":1}`: false, `{"s":"role"}{"h":"ann","later":1}`: false, ``: false,
	} {
		cred := tokenWith(t, text)
		if _, _, err := Open(Secret{}, cred.AccessKey, cred.Token); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTheLongestToken(t *testing.T) {
	const tagBytes = 16
	longest := encoding.DecodedLen(TokenBytesMax) - headBytes - tagBytes
	for length, valid := range map[int]bool{longest: true, longest + 1: false} {
		cred := tokenWith(t, "{}"+strings.Repeat(" ", length-2))
		if _, _, err := Open(Secret{}, cred.AccessKey, cred.Token); (err == nil) != valid {
			t.Errorf("a token of %d bytes: %v", len(cred.Token), err)
		}
	}
}

func TestAnOriginIsKnownByItsStart(t *testing.T) {
	for o, want := range map[*Origin]bool{nil: false, {Roles: []Role{{}}}: false, {Key: &Key{}}: true, {Provider: &Provider{}}: true} {
		if o.Known() != want {
			t.Errorf("%+v is known: %v", o, !want)
		}
	}
}

// A decoder returns the bytes before a bad character, which may be a whole token.
func TestNothingMayFollowAToken(t *testing.T) {
	for padding := range 3 {
		cred := tokenWith(t, "{}"+strings.Repeat(" ", padding))
		if _, _, err := Open(Secret{}, cred.AccessKey, cred.Token+"!"); err != ErrInvalid {
			t.Errorf("a token of %d bytes: %v", len(cred.Token), err)
		}
	}
}
