package s3gw

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// The second part or chunk hangs until the sender stops. Another one then takes over.
func TestInterruptedReplica(t *testing.T) {
	t.Parallel()
	data := make([]byte, store.PartBytesMin)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for _, kind := range []string{"single", "parts", "parts to another store", "deleted", "without rules"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			west := newReplicaSite(t).start(nil)
			west.foreign = kind == "parts to another store"
			east := newReplicaSite(t).start(declare(t, false, west))
			east.version(t, "Enabled")
			west.version(t, "Enabled")
			var received, hanging atomic.Int64
			var cut atomic.Bool
			cut.Store(true)
			west.instead.Store(new(func(_ http.ResponseWriter, r *http.Request) bool {
				if !cut.Load() || r.URL.Query().Get("partNumber") != "2" {
					received.Add(r.ContentLength)
					return false
				}
				hanging.Add(r.ContentLength)
				_, _ = io.Copy(io.Discard, r.Body)
				<-r.Context().Done()
				return true
			}))
			content, version, uploads := string(data[:3*ashlar.MiB]), "", 1
			if strings.HasPrefix(kind, "parts") {
				content = string(data) + "end"
				east.uploadParts("k", string(data), "end")
			} else {
				version = east.must("PUT", "/bucket/k", content, "X-Amz-Tagging", "a=b")
			}
			if kind == "parts" {
				uploads++
			}
			east.must("PUT", "/bucket?replication", replicationDoc(replicationRule("t0", "")))
			stop := east.work(east.server.replicator)
			east.until("the rest is stored, and the uploads are saved", func() bool {
				return west.usage().PartBytes+hanging.Load() == int64(len(content)) && east.savedUploads() == uploads
			})
			if kind == "without rules" {
				east.must("DELETE", "/bucket?replication", "")
			} else {
				stop()
				cut.Store(false)
				if kind == "deleted" {
					east.must("DELETE", "/bucket/k?versionId="+version, "")
				}
				east.work(replicator.New(east.server.store, declare(t, false, west), east.server.log))
				east.await(upToDate)
			}
			west.until("no upload is left", func() bool { return west.usage().Uploads+west.usage().PartBytes == 0 })
			if kind != "deleted" && kind != "without rules" {
				east.verify(1)
			}
			if received.Load() > int64(len(content))+1000 {
				t.Errorf("%d bytes have arrived for %d", received.Load(), len(content))
			}
		})
	}
}

func (s *replicaSite) uploadParts(key string, parts ...string) {
	id, err := s.server.backendFor(nil, nil).CreateUpload(s.t.Context(), &store.Upload{Bucket: "bucket", Key: key, ChecksumAlgorithm: store.CRC64NVME})
	if err != nil {
		s.t.Fatal(err)
	}
	target, list := "/bucket/"+key+"?uploadId="+id, ""
	for i, part := range parts {
		etag := s.call("PUT", fmt.Sprint(target, "&partNumber=", i+1), part).header.Get("Etag")
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
	}
	s.must("POST", target, "<CompleteMultipartUpload>"+list+"</CompleteMultipartUpload>")
}

func (s *replicaSite) usage() store.Usage {
	u, err := s.server.backend.BucketUsage(s.t.Context(), "bucket")
	if err != nil {
		s.t.Fatal(err)
	}
	return u
}

func (s *replicaSite) savedUploads() (n int) {
	feed, err := s.server.store.OpenFeed(s.t.Context(), "bucket")
	for slot := 0; err == nil && slot < feed.Slots(); slot++ {
		if sub, err := feed.Subscription(s.t.Context(), replication.Setting, slot); err == nil {
			n += strings.Count(string(sub.State), `"Headers"`)
		}
	}
	return n
}

func (s *replicaSite) until(what string, holds func() bool) {
	s.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 90*time.Second {
			s.t.Fatal("waited in vain until", what)
		}
	}
}

func TestAssemblyChecksItsChunks(t *testing.T) {
	s := newReplicaSite(t).start(nil)
	s.version(t, "Enabled")
	id, err := s.server.backendFor(nil, nil).CreateUpload(t.Context(), &store.Upload{Bucket: "bucket", Key: "k"})
	if err != nil {
		t.Fatal(err)
	}
	s.must("PUT", "/bucket/k?partNumber=2&uploadId="+id, "cd")
	s.must("PUT", "/bucket/k?partNumber=1&uploadId="+id, "ab")
	query := "?x-ashlar-replica=assemble&id=" + id + "&chunks=" + id + "&bytes="
	s.call("POST", "/bucket/k"+query+"-4", "").want(t, 400, "InvalidArgument")
	s.call("POST", "/bucket/k"+query+"5", "").want(t, 400, "InvalidPart")
	s.call("POST", "/bucket/other"+query+"4", "").want(t, 404, "NoSuchUpload")
	s.call("POST", "/bucket/k"+query+"4&etag="+strings.Repeat("0", 32), "").want(t, 400, "BadDigest")
	s.call("POST", "/bucket/k"+query+"4", "", "X-Amz-Checksum-Crc32", "AAAAAA==").want(t, 400, "BadDigest")
	for range 2 {
		s.must("POST", "/bucket/k"+query+"4", "")
	}
	s.has("k", "abcd", "REPLICA")
}

func TestALongAssemblyKeepsItsConnectionOpen(t *testing.T) {
	server := start(t).server
	for code, result := range map[string]error{"": nil, "BadDigest": store.ErrBadDigest} {
		synctest.Test(t, func(t *testing.T) {
			w := httptest.NewRecorder()
			c := &call{s: server, w: w, r: httptest.NewRequest("POST", "/", nil), ctx: t.Context()}
			c.keepOpen("application/xml", func() { time.Sleep(3*blankEvery + 1) })
			if w.Body.String() != "   " || c.sendAssembled("etag", result) != nil {
				t.Errorf("the response is %q", w.Body)
			}
			var doc struct{ ETag string }
			if err := s3client.Decode(w.Result(), &doc); s3client.CodeOf(err) != code || (doc.ETag != "") != (result == nil) {
				t.Errorf("%+v, %v; want %q", doc, err, code)
			}
		})
	}
}
