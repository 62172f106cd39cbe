package sigv4

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"ashlar/s3gw/s3"
)

func readChunks(src io.Reader, p *Payload, declared int64) (string, error) {
	c := NewChunkReader(src, p, declared)
	defer c.Release()
	data, err := io.ReadAll(c)
	return string(data), err
}

func payloadOfKind(kind payloadKind) *Payload {
	key := (&keyCache{}).get(keyName{"k", "20130524", "r", serviceS3}, "s")
	return &Payload{kind: kind, key: key, stamp: docStamp, scope: "20130524/r/s3/aws4_request", seed: strings.Repeat("0", 64)}
}

// Wherever a body ends early, the error says so. If its source fails there, the error is the source's.
func TestChunksThatEndAtAnyByte(t *testing.T) {
	errSource := errors.New("the connection has stalled")
	for _, kind := range []payloadKind{kindChunksSigned, kindChunksSignedTrailer, kindChunksUnsignedTrailer} {
		p := payloadOfKind(kind)
		body := inChunks(p, "hello", "AAAAAA==", chunkBytesMin)
		for n := range len(body) + 1 {
			if _, err := readChunks(io.MultiReader(strings.NewReader(body[:n]), iotest.ErrReader(errSource)), p, 5); !errors.Is(err, errSource) {
				t.Errorf("kind %d, a failure after %d bytes: %v", kind, n, err)
			}
			want := map[bool]string{true: "OK", false: "IncompleteBody"}[n == len(body)]
			if _, err := readChunks(strings.NewReader(body[:n]), p, 5); codeOf(err) != want {
				t.Errorf("kind %d, %d bytes: %v, want %s", kind, n, err, want)
			}
		}
	}
}

func TestFramingAtItsLimits(t *testing.T) {
	trailers := func(n int) (lines string) {
		for i := range n {
			lines += fmt.Sprintf("name%d:value\r\n", i)
		}
		return lines
	}
	lineOf := func(bytes int) string { return "a:" + strings.Repeat("b", bytes-len("a:\r\n")) + "\r\n" }
	twoChunks := func(first int) string {
		return fmt.Sprintf("%x\r\n%s\r\n1\r\n!\r\n0\r\n\r\n", first, strings.Repeat("a", first))
	}
	for name, c := range map[string]struct {
		body     string
		declared int64
		code     string
	}{
		"all trailers":               {"0\r\n" + trailers(trailersMax) + "\r\n", 0, "OK"},
		"a trailer too many":         {"0\r\n" + trailers(trailersMax+1) + "\r\n", 0, "MalformedTrailerError"},
		"an empty trailer twice":     {"0\r\na:\r\na:\r\n\r\n", 0, "MalformedTrailerError"},
		"an empty signature twice":   {"0\r\n" + strings.Repeat(trailerSigName+":\r\n", 2) + "\r\n", 0, "MalformedTrailerError"},
		"the longest line":           {"0\r\n" + lineOf(chunkLineMax) + "\r\n", 0, "OK"},
		"a longer line":              {"0\r\n" + lineOf(chunkLineMax+1) + "\r\n", 0, "IncompleteBody"},
		"the longest size":           {strings.Repeat("0", 15) + "\r\n\r\n", 0, "OK"},
		"a longer size":              {strings.Repeat("0", 16) + "\r\n\r\n", 0, "IncompleteBody"},
		"the smallest chunk":         {twoChunks(chunkBytesMin), -1, "OK"},
		"a smaller chunk":            {twoChunks(chunkBytesMin - 1), -1, "InvalidChunkSizeError"},
		"no CRLF after data":         {"1\r\n!!!0\r\n\r\n", 1, "IncompleteBody"},
		"a trailer in two spellings": {"0\r\nName : a\r\nname:b\r\n\r\n", 0, "MalformedTrailerError"},
		"data, none declared":        {"1\r\n!\r\n0\r\n\r\n", 0, "IncompleteBody"},
		"data, of any length":        {"1\r\n!\r\n0\r\n\r\n", -1, "OK"},
		"no data, of any size":       {"0\r\n\r\n", -1, "OK"},
	} {
		data, err := readChunks(strings.NewReader(c.body), payloadOfKind(kindChunksUnsignedTrailer), c.declared)
		if codeOf(err) != c.code || c.declared == 0 && data != "" {
			t.Errorf("%s: %d bytes and %v, want %s", name, len(data), err, c.code)
		}
	}
}

func TestSignedTrailersMayBeAbsent(t *testing.T) {
	p := payloadOfKind(kindChunksSignedTrailer)
	last, _, _ := strings.Cut(inChunks(p, "", "", 1), "\r\n")
	_, previous, _ := strings.Cut(last, chunkSigPrefix)
	signature := p.key.mac([]byte(strings.Join([]string{trailerAlgorithm, p.stamp, p.scope, previous, emptySHA256}, "\n")))
	for tail, code := range map[string]string{fmt.Sprintf("%s:%x\r\n\r\n", trailerSigName, signature): "OK", "\r\n": "SignatureDoesNotMatch"} {
		if _, err := readChunks(strings.NewReader(last+"\r\n"+tail), p, 0); codeOf(err) != code {
			t.Errorf("%q: %v, want %s", tail, err, code)
		}
	}
}

// A second Release must not give one buffer to two later requests.
func TestAChunkReaderIsReleasedOnce(t *testing.T) {
	p := payloadOfKind(kindChunksUnsignedTrailer)
	used := NewChunkReader(strings.NewReader(""), p, 0)
	if n, err := used.Read(nil); n != 0 || err != nil {
		t.Errorf("an empty read returns %d, %v", n, err)
	}
	used.Release()
	used.Release()
	readers := map[string]*ChunkReader{}
	for _, data := range []string{"one", "two"} {
		readers[data] = NewChunkReader(strings.NewReader(inChunks(p, data, "x", 3)), p, 3)
		defer readers[data].Release()
	}
	for want, c := range readers {
		if got, err := io.ReadAll(c); string(got) != want || err != nil {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
}

// The sender of a presigned request may add a digest, which is then checked, but no framing.
func TestPayloadOfAPresignedRequest(t *testing.T) {
	for said, want := range map[string]string{"": "OK", unsignedPayload: "OK", emptySHA256: "OK", streamUnsignedTrailer: "AccessDenied"} {
		r := signed(t, "PUT", "http://h.example/b/k", unsignedPayload, nil, true)
		if said != "" {
			r.Header.Set(contentSHA256, said)
		}
		a, err := verify(t, testVerifier(testTime), r)
		if codeOf(err) != want || err == nil && a.Payload.Hashed() != (said == emptySHA256) {
			t.Errorf("%q: %+v, %v, want %s", said, a, err, want)
		}
	}
}

func TestRejectionsNameTheirCause(t *testing.T) {
	for want, c := range map[string]struct {
		presign bool
		after   time.Duration
		edit    edit
	}{
		"<HeadersNotSigned>x-amz-a, x-amz-b, x-amz-c, x-amz-d, x-amz-e, x-ashlar-a<": {edit: func(r *http.Request) {
			for _, name := range strings.Fields("X-Ashlar-A X-Amz-E X-Amz-D X-Amz-C X-Amz-B X-Amz-A X-Amz- X-Other") {
				r.Header.Set(name, "1")
			}
		}},
		"<HeadersNotSigned>x-amz-acl<": {edit: func(r *http.Request) { // in place of a signed one
			r.Header.Del("X-Amz-Meta-A")
			r.Header.Set("X-Amz-Acl", "public-read")
		}},
		"<X-Amz-Expires>600<": {presign: true, after: time.Hour, edit: func(*http.Request) {}},
	} {
		r := signed(t, "PUT", "http://h.example/b/k", unsignedPayload, map[string]string{"X-Amz-Meta-A": "1"}, c.presign)
		c.edit(r)
		if _, err := verify(t, testVerifier(testTime.Add(c.after)), r); err == nil || !strings.Contains(documentOf(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestQueryAPIRejectsMalformedClaims(t *testing.T) {
	for code, change := range map[string]edit{
		"AccessDenied": func(r *http.Request) { r.Header.Del("X-Amz-Date") },
		"InvalidToken": func(r *http.Request) { r.Header.Add("X-Amz-Security-Token", "second") },
	} {
		cred := sdkCredentials
		cred.SessionToken = "first"
		r := signedFor(t, cred, serviceSTS, testRegion, emptySHA256, false)
		change(r)
		o := testOptions(testTime)
		o.Credentials = &changingKey{Credential{Secret: testSecret}} // accepts any token
		if _, err := New(o).VerifyQuery(r, nil); codeOf(err) != code {
			t.Errorf("got %v, want %s", err, code)
		}
	}
}

func TestAURLFromBeforeTheKeyReturnedIsRejected(t *testing.T) {
	o := testOptions(testTime.Add(time.Minute))
	o.Credentials = &changingKey{Credential{Secret: testSecret, ValidSince: testTime.Add(time.Second)}}
	for presign, code := range map[bool]string{true: "AccessDenied", false: "OK"} {
		if _, err := verify(t, New(o), signed(t, "GET", "http://h.example/b/k", unsignedPayload, nil, presign)); codeOf(err) != code {
			t.Errorf("presigned: %v: %v, want %s", presign, err, code)
		}
	}
}

type lookupFunc func() (Credential, error)

func (f lookupFunc) Lookup(context.Context, string, string) (Credential, error) { return f() }

func TestRefreshReturnsWhatTheKeyStandsForNow(t *testing.T) {
	var failure error
	holder, o := "before", testOptions(testTime)
	o.Credentials = lookupFunc(func() (Credential, error) { return Credential{Secret: testSecret, Holder: holder}, failure })
	v := New(o)
	a, err := verify(t, v, signed(t, "GET", "http://h.example/b/k", unsignedPayload, nil, false))
	if err != nil {
		t.Fatal(err)
	}
	holder = "after"
	if fresh, err := v.Refresh(t.Context(), a); err != nil || fresh.Holder != "after" || a.Holder != "before" {
		t.Errorf("%+v, from %+v: %v", fresh, a, err)
	}
	for cause, code := range map[error]string{
		ErrExpiredToken: "ExpiredToken", s3.E(s3.ServiceUnavailable, ""): "ServiceUnavailable",
		errors.Join(ErrUnknownKey, s3.E(s3.AccessDenied, "the account is suspended")): "AccessDenied",
	} {
		failure = cause
		if _, err := v.Refresh(t.Context(), a); codeOf(err) != code {
			t.Errorf("%v: %v, want %s", cause, err, code)
		}
	}
	if _, err := v.Refresh(t.Context(), &Auth{}); err != nil {
		t.Errorf("without a key: %v", err)
	}
}

// MinIO's clients fold tabs in a header's value, and AWS's do not. A mismatch shows what AWS signs.
func TestBothWaysToFoldBlanks(t *testing.T) {
	for _, allBlanks := range []bool{false, true} {
		v := testVerifier(testTime)
		signedWith := func(secret string) error {
			r := unsigned(t, "PUT", "http://h.example/b/k", map[string]string{"X-Amz-Meta-A": "one\t\ttwo"})
			Signer{AccessKey: testKey, Secret: secret, Region: testRegion}.SignAll(r, nil, serviceS3, unsignedPayload, allBlanks, testTime)
			_, err := verify(t, v, r)
			return err
		}
		if err := signedWith(testSecret); err != nil || v.keys.keys.Len() != 1 {
			t.Errorf("all blanks: %v: %v, with %d cached keys", allBlanks, err, v.keys.keys.Len())
		}
		if err := signedWith("guess"); codeOf(err) != "SignatureDoesNotMatch" || strings.Contains(documentOf(err), "one two") {
			t.Errorf("all blanks: %v, with another secret: %v", allBlanks, err)
		}
	}
}
