package rewrap

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/keyring"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

func moveRequest() Request {
	text := line(keyring.KindS3, "old") + line(keyring.KindS3, "new") + line(keyring.KindKMS, "from") + line(keyring.KindKMS, "to") + line(keyring.KindKMS, "old")
	return Request{Ring: must(keyring.Parse([]byte(text))), KMS: map[string]string{"from": "to"}}
}

func TestAWrappedKeyOpensToTheSameDataKey(t *testing.T) {
	w, data, aad := &wrapper{Request: moveRequest(), ctx: t.Context()}, sse.NewKey(), []byte("place")
	for _, c := range []struct {
		mode       store.EncryptionMode
		name, want string // no name means that the secret is not encrypted
	}{
		{store.SSES3, "", "new"}, {store.SSES3, "old", "new"}, {store.SSES3, "new", "new"},
		{store.SSEKMS, "aws/s3/old", "aws/s3/new"}, {store.SSEKMS, "aws/s3/new", "aws/s3/new"},
		{store.SSEKMS, "from", "to"}, {store.SSEKMS, "to", "to"}, {store.SSEKMS, "old", "old"},
	} {
		k := store.SealedKey{Mode: c.mode, Sealed: data[:], AAD: aad}
		var err error
		if c.name != "" {
			k.KeyID, k.Sealed, err = w.Ring.Seal(t.Context(), c.mode, c.name, data, aad)
		}
		changed := must(w.wrap(must(&k, err)))
		if got, err := w.Ring.Open(t.Context(), k.Mode, k.KeyID, k.Sealed, aad); got != data || err != nil || k.KeyID != c.want || changed != (c.name != c.want) {
			t.Errorf("%+v: %q, changed is %t: %v", c, k.KeyID, changed, err)
		}
	}
	for _, name := range []string{"old", "unknown", ""} {
		k := store.SealedKey{Mode: store.SSES3, KeyID: name, Sealed: []byte("damaged")}
		if must(w.wrap(&k)) || k.KeyID != name || !bytes.Equal(k.Sealed, []byte("damaged")) {
			t.Errorf("a key that %q does not open became %+v", name, k)
		}
	}
	if w.failed != 3 || !strings.Contains(w.first, `sealed with "old"`) {
		t.Errorf("%d failures, the first: %s", w.failed, w.first)
	}
}

func TestARewrapWaitsOnlyForTheKeysThatItReplaces(t *testing.T) {
	req, switched := moveRequest(), time.Unix(1e9, 0)
	for _, k := range req.Ring.Keys() {
		for _, held := range []time.Time{switched.Add(-time.Second), switched.Add(time.Second)} {
			want := switched
			if held.After(switched) && (k.String() == "sse-s3 old" || k.String() == "kms from") {
				want = held
			}
			r := &keyring.Roster{Accepted: []keyring.Accepted{{Key: k, HeldUntil: held}}, Gateways: []keyring.Gateway{{Switched: switched}, {}}}
			if got := req.lastUse(r); !got.Equal(want) {
				t.Errorf("%s is held until %v: %v, want %v", k, held, got, want)
			}
		}
	}
}

// An operator removes keys by this text.
func TestTheReportSaysWhichKeysMayBeRemoved(t *testing.T) {
	const s3 = keyring.KindS3
	r := Report{Unsure: "a reason", Rewrapped: 4, Unencrypted: 5, Mismatches: []string{"A mismatch."}, Keys: []*Usage{
		{Kind: s3, Name: "a", Versions: 1, Abandoned: true, MissingOn: []string{"g"}},
		{Kind: s3, Name: "b", Versions: 1, CurrentOn: []string{"g"}},
		{Kind: s3, Name: "c", Uploads: 2},
		{Kind: s3, Name: "d", Secrets: 3, MissingOn: []string{"g", "h"}},
		{Kind: s3, Name: "e", UnusedSince: time.Unix(0, 0).UTC()},
		{Kind: s3, Name: "f", Versions: 1, Newest: true},
		{Kind: keyring.KindKMS, Name: "i", Buckets: []string{"x", "y"}},
		{Kind: keyring.KindKMS, Name: "j", MissingOn: []string{"g"}},
	}}
	want := []string{
		"KEY VERSIONS",
		"sse-s3 a 1 0 0 0 abandoned g", "sse-s3 b 1 0 0 0 current -", "sse-s3 c 0 2 0 0 needed -", "sse-s3 d 0 0 3 0 needed g, h",
		"sse-s3 e 0 0 0 0 unused -", "sse-s3 f 1 0 0 0 needed -", "kms i 0 0 0 2 needed -", "kms j 0 0 0 0 waiting g",
		"sse-s3 a was abandoned", "sse-s3 c is an old key", "Data needs sse-s3 d, which is not confirmed on g, h", "sse-s3 e may be removed",
		"kms i is named in the default encryption or inventory of 2 buckets, such as x.",
		"A mismatch.", "Re-wrapped: 4.", "Secrets stored unencrypted: 5.", "Remove no key yet: a reason.",
	}
	for report, want := range map[*Report][]string{&r: want, {}: want[:1]} {
		var text strings.Builder
		must(0, report.Render(&text))
		lines := strings.Split(strings.TrimSpace(text.String()), "\n")
		for i := range max(len(lines), len(want)) {
			if len(lines) != len(want) || !strings.HasPrefix(strings.Join(strings.Fields(lines[i]), " "), want[i]) {
				t.Fatalf("%d lines, want %d, or line %d differs:\n%s", len(lines), len(want), i+1, &text)
			}
		}
	}
}
