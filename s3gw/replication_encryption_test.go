package s3gw

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/store"
)

// encrypting starts a site that has keys, and whose bucket has no default encryption.
func (s *replicaSite) encrypting(change ...func(*Options)) *replicaSite {
	s.gateway = startEncrypted(s.t, true, append(change, func(o *Options) { o.DefaultEncryption = EncryptNothing })...)
	s.version(s.t, "Enabled")
	return s
}

// sendEncrypted returns a site that replicates the objects "secret" and "open" to another.
func sendEncrypted(t *testing.T, to *replicaSite, optOut bool) *replicaSite {
	targets := declare(t, false, to)
	targets["t0"].UnencryptedReplicas = optOut
	a := newReplicaSite(t).encrypting(func(o *Options) { o.Replication = targets })
	a.replicate(replicationRule("", ""))
	a.must("PUT", "/bucket/open", "x")
	a.await(upToDate)
	a.must("PUT", "/bucket/secret", "x", sseHeader, "AES256")
	return a
}

func TestReplicasAreEncrypted(t *testing.T) {
	const kms = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>" +
		"<KMSMasterKeyID>one</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
	for name, c := range map[string]struct {
		foreign, optOut, withholds bool
		byDefault, secret, open    string
	}{
		"Ashlar":                  {secret: "AES256"},
		"another store":           {foreign: true, secret: "AES256"},
		"default of SSE-KMS":      {foreign: true, byDefault: kms, secret: "aws:kms", open: "aws:kms"},
		"default is withheld":     {foreign: true, withholds: true, secret: "AES256"},
		"target that opts out":    {foreign: true, optOut: true},
		"opts out, has a default": {optOut: true, byDefault: kms, secret: "aws:kms", open: "aws:kms"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newReplicaSite(t).encrypting()
			b.foreign = c.foreign
			b.rejects.Store(new(func(r *http.Request) bool { return c.withholds && r.URL.Query().Has("encryption") }))
			if c.byDefault != "" {
				b.must("PUT", "/bucket?encryption", c.byDefault)
			}
			sendEncrypted(t, b, c.optOut).await(upToDate)
			for key, want := range map[string]string{"secret": c.secret, "open": c.open} {
				if got := b.call("GET", "/bucket/"+key, ""); got.body != "x" || got.header.Get(sseHeader) != want {
					t.Errorf("%s is %q with %q, want %q", key, got.body, got.header.Get(sseHeader), want)
				}
			}
		})
	}
}

// withoutEncryption hides from the client that a response is about an encrypted object.
type withoutEncryption struct{ http.ResponseWriter }

func (w withoutEncryption) WriteHeader(status int) {
	w.Header().Del(sseHeader)
	w.ResponseWriter.WriteHeader(status)
}

func TestTargetThatCannotEncryptFailsVisibly(t *testing.T) {
	for _, ignores := range []bool{false, true} {
		b := newReplicaSite(t)
		b.foreign = true
		if ignores {
			b.encrypting().instead.Store(new(func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path == "/bucket/secret" {
					b.server.Handler().ServeHTTP(withoutEncryption{w}, r)
				}
				return r.URL.Path == "/bucket/secret"
			}))
		} else {
			b.start(nil).version(t, "Enabled")
		}
		a := sendEncrypted(t, b, false)
		if failures := a.await("failing 1 1")[0].Failures; len(failures) != 1 || !strings.Contains(failures[0].Error, "unencrypted-replicas") {
			t.Errorf("ignores %t: the failures are %+v", ignores, failures)
		}
		a.has("secret", "x", "FAILED")
		if versions := b.call("GET", "/bucket?versions", "").body; strings.Contains(versions, "secret") || !strings.Contains(versions, "open") {
			t.Errorf("ignores %t: the destination has %s", ignores, versions)
		}
		if r := a.server.queueReport(a.server.backend.(*store.Store)); r.ReplicationBehind != "" {
			t.Errorf("the first failure is reported as %q", r.ReplicationBehind)
		}
		if got := a.server.replicator.Behind(time.Now().Add(time.Minute)); got != "bucket bucket to t0/bucket: versions keep failing" {
			t.Errorf("a minute later, the report is %q", got)
		}
	}
}

func TestDeadDestinationIsReported(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	a.replicate(replicationRule("", ""))
	a.await(upToDate)
	b.offline.Store(true)
	a.must("PUT", "/bucket/k", "x")
	a.await("away 1 1")
	if got := a.server.replicator.Behind(time.Now().Add(time.Minute)); !strings.Contains(got, "nothing can be sent") {
		t.Errorf("the report is %q", got)
	}
	b.offline.Store(false)
	a.await(upToDate)
	if got := a.server.replicator.Behind(time.Now().Add(time.Hour)); got != "" {
		t.Errorf("the report is still %q", got)
	}
}
