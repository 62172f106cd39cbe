//go:build integration

package simulation

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
)

var smallCluster = Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, Groups: 2, Shards: 1, Objects: 2, Fill: 2}

func TestAnUnreachedPathIsNamed(t *testing.T) {
	var totals Totals
	for _, path := range hardPaths[1:] {
		counts := newCounts()
		counts.Requests[path] = 1
		totals.Add(Result{Counts: counts})
	}
	if got := totals.Unreached(); !slices.Equal(got, hardPaths[:1]) {
		t.Errorf("unreached: %q", got)
	}
}

// Each case does behind the model's back what a fault on a hard path would do.
func TestFaultsOnHardPathsAreNoticed(t *testing.T) {
	retained := func(w *world, mode store.LockMode, inModel bool) *object {
		o, r := w.model.objects[0], retention{mode, time.Now().Add(time.Hour)}
		o.lockable, o.marks.retentionKnown = true, true
		if inModel {
			o.marks.retention = r
		} else {
			must(w.s3.SetRetention(w.ctx, bucket, o.key, o.version, r.mode, r.until, false))
		}
		return o
	}
	shorten := func(w *world, o *object, mode store.LockMode, bypass bool) {
		w.change(func() { w.retain(w.ctx, w.gateways[0], o, retention{mode, time.Now().Add(time.Minute)}, bypass) })
	}
	for name, tc := range map[string]struct {
		want string
		do   func(*world)
	}{
		"nothing happens": {"", (*world).finishClients},
		"a compliance retention is shortened": {"has the retention", func(w *world) {
			shorten(w, retained(w, store.Compliance, true), store.Compliance, true)
		}},
		"a governance retention is shortened without the bypass": {"has the retention", func(w *world) {
			shorten(w, retained(w, store.Governance, true), store.Governance, false)
		}},
		"a retention is rejected without a reason": {"has the retention", func(w *world) {
			shorten(w, retained(w, store.Compliance, false), store.Governance, true)
		}},
		"a compliance retention is bypassed": {"the response to a DELETE", func(w *world) { _ = w.delete(retained(w, store.Compliance, true)) }},
		"a retention appears":                {"was acknowledged", func(w *world) { _ = w.get(retained(w, store.Governance, false)) }},
		"a quota is exceeded": {"is accepted", func(w *world) {
			w.quotas.inForce = &bucketQuota{Quota: store.Quota{Objects: 2}, admitted: holdings{}}
			w.put(w.fork(), nil)
		}},
		"a quota rejects too early": {"accepts 1", func(w *world) {
			must(w.setQuota(store.Quota{Objects: 3}))
			w.probe(w.gateways, 1)
		}},
		"an account counts too much": {"the account counts", func(w *world) {
			g := w.gateways[0]
			must(g.CreateBucket(w.ctx, account, "other", ""))
			_, err := g.PutObject(w.ctx, &store.PutRequest{Bucket: "other", Key: "k", Owner: account}, newBody([]byte("content")))
			must(err)
			w.checkSizes()
		}},
		"a bucket outlasts its removal": {"still serves", func(w *world) {
			w.useUntilRevoked(w.fork(), &adminGateway{gateway: w.gateways[0]}, &grant{
				use:    func(context.Context, *adminGateway) error { return nil },
				revoke: func() *change { return &change{responded: time.Now(), sure: true} },
			})
		}},
		"a data check forgets a stripe": {"unreadable stripes", func(w *world) { w.checkFindings(health.Check{Unreadable: 1}, 2, time.Time{}) }},
	} {
		t.Run(name, func(t *testing.T) {
			shape := smallCluster
			shape.Versioned, shape.Locked, shape.Metered = true, true, true
			expectFailure(t, shape, tc.want, tc.do)
		})
	}
}

func TestABackupThatLacksARowIsNoticed(t *testing.T) {
	shape := smallCluster
	shape.BackupRows = 2
	expectFailure(t, shape, "", func(w *world) {
		u := newBackupUpload(w.fork())
		w.uploadBackup(u, false)
		u.pinned[0] = append(u.pinned[0], u.pinned[0][0])
		if err := u.verify(); err == nil || !strings.Contains(err.Error(), "that were pinned") {
			t.Errorf("the backup is accepted with %v", err)
		}
	})
}
