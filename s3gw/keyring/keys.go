package keyring

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// The kinds of keys: the first word of their lines.
const (
	KindS3  = "sse-s3"
	KindKMS = "kms"
)

// Key identifies a key without revealing it.
type Key struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Digest tells apart two keys of the same name.
	Digest string `json:"digest"`
}

func (k Key) String() string { return k.Kind + " " + k.Name }

func (k Key) sameName(other Key) bool { return compareNames(k, other) == 0 }

func compareNames(a, b Key) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
}

func identify(kind, name string, secret sse.Key) Key {
	h := hmac.New(sha256.New, secret[:])
	h.Write([]byte("ashlar key digest 1"))
	return Key{kind, strings.ToValidUTF8(name, "?"), hex.EncodeToString(h.Sum(nil)[:8])}
}

// Keys returns the keys in the order of their lines. The caller must not change the slice.
func (r *Ring) Keys() []Key { return r.keys }

// IsOlder reports whether the keys of a file are an earlier state of another file's. Keys are
// appended, so the other has a further key after the first one's last.
func IsOlder(keys, than []Key) bool {
	if len(keys) == 0 {
		return len(than) > 0
	}
	i := slices.Index(than, keys[len(keys)-1])
	return i >= 0 && slices.ContainsFunc(than[i:], func(k Key) bool { return !slices.Contains(keys, k) })
}

// Selected returns the key that Seal uses for a mode and name, the zero Key if there is none.
func (r *Ring) Selected(mode store.EncryptionMode, name string) Key {
	used, secret, err := r.find(mode, name)
	switch {
	case err != nil:
		return Key{}
	case mode == store.SSEKMS && r.Has(used):
		return identify(KindKMS, used, secret)
	case mode == store.SSEKMS:
		used = strings.TrimPrefix(used, managed)
	}
	return identify(KindS3, used, secret)
}

// digest is the same for files that have the same keys, select the same ones, and have the same CA for HTTPS.
func (r *Ring) digest() string {
	var lines []string
	for _, k := range r.keys {
		lines = append(lines, k.String()+" "+k.Digest)
	}
	if r.hasOtherCA() { // so gateways do not differ while they get the line one at a time
		lines = append(lines, fmt.Sprintf("%s %x", kindHTTPSCA, r.httpsCA))
	}
	slices.Sort(lines)
	sum := sha256.Sum256(fmt.Appendln(nil, lines, r.Selected(store.SSES3, ""), r.Selected(store.SSEKMS, "")))
	return hex.EncodeToString(sum[:8])
}

// namesMax bounds a list of keys in a message.
const namesMax = 6

func names(keys []Key) string {
	var list []string
	for _, k := range keys[max(0, len(keys)-namesMax):] {
		list = append(list, k.String())
	}
	if more := len(keys) - len(list); more > 0 {
		list = append(list, fmt.Sprintf("%d more", more))
	}
	return strings.Join(list, ", ")
}

// Append returns the text of a keyring with a new random key in its last line.
func Append(text []byte, kind, name string) ([]byte, error) {
	if name == "" || strings.ContainsFunc(name, func(c rune) bool { return c > unicode.MaxASCII || c <= ' ' }) {
		return nil, fmt.Errorf("the name %q must be one word of printable ASCII characters", name)
	}
	text = slices.Clone(text)
	if len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
		text = append(text, '\n')
	}
	secret := sse.NewKey()
	text = fmt.Appendf(text, "%s %s %s\n", kind, name, base64.StdEncoding.EncodeToString(secret[:]))
	_, err := Parse(text)
	return text, err
}
