package importer

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/replication/replicator"
)

// Rules could expire a version while a run changes which one is current.
func TestRulesAreSuspendedForARemovalAndNotWithoutAChange(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "a", "b", "c"), gateway(t, "aws")
	from.do("PUT", "data|lifecycle", rulesXML(ruleXML("x", anyKey, afterFiveDays)))
	active := func() bool { return strings.Contains(to.read("data|lifecycle"), "<ID>x<") }
	var removals atomic.Int64
	watched := intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Get(replicator.Subresource) == replicator.ActionRemove {
			removals.Add(1)
			if active() {
				t.Error("a version is removed under active rules")
			}
		}
		next.ServeHTTP(w, r)
	})
	mustRun(t, from, watched, Options{Final: true})
	mustRun(t, from, watched, Options{})
	if !active() {
		t.Error("a run without a change has suspended the rules")
	}
	from.do("DELETE", "data/a", "")
	mustRun(t, from, watched, Options{Final: true})
	if removals.Load() != 1 || !active() {
		t.Errorf("after %d removals, the rules are active: %t", removals.Load(), active())
	}
}
