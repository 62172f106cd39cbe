//go:build integration

package simulation

import (
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

func TestWhenARuleIsDue(t *testing.T) {
	const never = -1
	day := func(n int) time.Time { return time.Unix(0, 0).Add(time.Duration(n) * lifecycleDay) }
	version := func(created int) store.Object { return store.Object{Key: "tmp/k", Modified: day(created)} }
	marker := func(created int) store.Object {
		return store.Object{Key: "tmp/k", Modified: day(created), DeleteMarker: true}
	}
	for name, tc := range map[string]struct {
		rule     expiryRule
		versions []store.Object
		days     []int
	}{
		"another prefix":                {expiryRule{days: 1}, []store.Object{{Key: "k"}}, []int{never}},
		"days count from the successor": {expiryRule{days: 2, noncurrentDays: 3}, []store.Object{version(20), version(10), version(0)}, []int{22, 23, 13}},
		"newer versions are kept":       {expiryRule{noncurrentDays: 1, keep: 2}, []store.Object{version(30), marker(20), version(10), version(0)}, []int{never, never, never, 11}},
		"a marker covers a version":     {expiryRule{loneMarkers: true, noncurrentDays: 1}, []store.Object{marker(10), version(0)}, []int{never, 11}},
		"a marker is alone":             {expiryRule{loneMarkers: true}, []store.Object{marker(10)}, []int{10}},
		"days remove a lone marker":     {expiryRule{days: 2}, []store.Object{marker(10)}, []int{12}},
		"nothing removes a marker":      {expiryRule{noncurrentDays: 1}, []store.Object{marker(10)}, []int{never}},
	} {
		for i, want := range tc.days {
			if at, ever := tc.rule.due(tc.versions, i); ever != (want != never) || ever && !at.Equal(day(want)) {
				t.Errorf("%s: version %d is due at %v (ever: %t), want day %d", name, i+1, at.Sub(day(0)), ever, want)
			}
		}
	}
}

// The bucket gets another rule than the checker expects.
func TestAWrongExpiryIsNoticed(t *testing.T) {
	for name, tc := range map[string]struct {
		rule lifecycle.Rule
		want string
	}{
		"the same rule":            {lifecycle.Rule{NoncurrentDays: 2, NoncurrentKeep: 1}, ""},
		"a day early":              {lifecycle.Rule{NoncurrentDays: 1, NoncurrentKeep: 1}, "version 3 of the 3 of tmp/k expires"},
		"no version is kept":       {lifecycle.Rule{NoncurrentDays: 2}, "version 2 of the"},
		"the current one expires":  {lifecycle.Rule{Days: 1}, "version 1 of the 3 of tmp/k expires"},
		"one more version is kept": {lifecycle.Rule{NoncurrentDays: 2, NoncurrentKeep: 2}, "has not expired"},
	} {
		t.Run(name, func(t *testing.T) {
			shape := smallCluster
			shape.Versioned = true
			expectFailure(t, shape, tc.want, func(w *world) {
				for range 3 {
					must(w.putKey(w.fork(), write{key: "tmp/k"}))
				}
				w.rewrites = &rewrites{place: w.gateways[0].place, rand: w.fork(), expiry: &expiryRule{noncurrentDays: 2, keep: 1}}
				w.startRewriter()
				tc.rule.ID, tc.rule.Enabled, tc.rule.Prefix = "other", true, expiringPrefix
				must(w.s3.SetLifecycle(w.ctx, bucket, &lifecycle.Config{Rules: []lifecycle.Rule{tc.rule}}))
				w.setPace(slowPace, time.Time{})
				time.Sleep(4 * lifecycleDay)
				w.insist(Recovery, "expiry", w.rewritten)
			})
		})
	}
}

// expectFailure requires that a run fails with the text after do has begun, or passes if that is empty.
func expectFailure(t *testing.T, shape Shape, want string, do func(*world)) {
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		if w.failed() {
			t.Error("it failed too early")
		}
		do(w)
	})
	if r.Failure == nil && want != "" || r.Failure != nil && (want == "" || !strings.Contains(r.Failure.Text, want)) {
		t.Errorf("want a failure with %q:\n%s", want, strings.Join(r.History, "\n"))
	}
}
