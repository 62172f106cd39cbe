package s3gw

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store/row"
)

// When a destination may be called up to date although nothing waits for it.

const lacksVersions = "incomplete 0 0"

// receive stores a replica that another site wrote an hour ago.
func (s *replicaSite) receive(key string, id row.VersionID) {
	s.must("POST", fmt.Sprintf("/bucket/%s?%s=put&id=%s&modified=%d", key, replicator.Subresource, id, time.Now().Add(-time.Hour).UnixNano()), "x")
}

// forget removes the current version of a key, as the restore of a snapshot would.
func (s *replicaSite) forget(key string) {
	s.must("DELETE", "/bucket/"+key+"?versionId="+s.must("HEAD", "/bucket/"+key, ""), "")
}

func (s *replicaSite) resync() {
	s.must("POST", "/bucket?"+replicator.SubresourceResync, "")
	s.await(upToDate)
}

func someVersionID(t *testing.T, s *replicaSite) row.VersionID {
	id, ok := row.ParseVersionID(s.must("PUT", "/bucket/id", "x"))
	s.forget("id")
	if !ok {
		t.Fatal("the version has no id")
	}
	return id
}

func TestDestinationLacksReplicas(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		id := someVersionID(t, a.withLock())
		a.receive("k", id)
		a.replicate(replicationRule("", ""))
		if s := a.await(lacksVersions)[0]; s.Lacking != 1 || len(s.Failures) != 1 || s.Failures[0].Key != "k" || s.Failed != 0 {
			t.Errorf("%+v", s)
		}
		if n := b.contents.Load(); n != 0 {
			t.Errorf("%d replicas were sent without a resync", n)
		}
		a.resync()
		a.verify(1)
	})
}

func TestRecreatedOriginLacksItsOwnVersions(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	id := someVersionID(t, a)
	a.receive("k", id)
	b.receive("k", id)
	a.replicate(replicationRule("", ""))
	a.await(upToDate)
	b.recreate("k")
	a.must("PUT", "/bucket/later", "x")
	a.await(lacksVersions)
	a.resync()
	a.listsAs(b)
}

func TestReplicaArrivesFromAThirdSite(t *testing.T) {
	integrationtest.Slow(t, "waits until the replica cannot be in flight")
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t)
	// Ten of the fifteen seconds in which the replica may be in flight have passed when it is looked up.
	a.clock = func() time.Time { return time.Now().Add(-10 * time.Second) }
	id := someVersionID(t, a.start(declare(t, false, b)).withLock())
	a.replicate(replicationRule("", ""))
	a.await(upToDate)
	a.receive("k", id)
	a.await(lacksVersions)
	b.receive("k", id)
	a.await(upToDate)
}

func TestDestinationGoesBackToASnapshot(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		a.withLock().replicate(replicationRule("", ""))
		for _, key := range []string{"before", "k1", "k2"} {
			a.must("PUT", "/bucket/"+key, "x")
		}
		a.await(upToDate)
		b.forget("k1")
		b.forget("k2")
		a.await(lacksVersions)

		if !testing.Short() { // a newer version does not hide the loss
			a.must("PUT", "/bucket/k2", "newer")
			awaitTrue(t, "the newer version is sent", func() bool { return a.status("k2") == "COMPLETED" })
			a.await(lacksVersions)
		}
		a.resync()
		b.call("HEAD", "/bucket/k1", "").want(t, 200, "")
	})
}

func TestDestinationCannotBeChecked(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		a.withLock().replicate(replicationRule("", ""))
		a.must("PUT", "/bucket/k", "x")
		a.await(upToDate)
		b.rejects.Store(new(func(r *http.Request) bool { return r.URL.Path == "/bucket/k" }))
		if s := a.await("unknown 0 0")[0]; !strings.Contains(s.Error, "403") {
			t.Errorf("%+v", s)
		}
		b.rejects.Store(nil)
		a.await(upToDate)
	})
}
