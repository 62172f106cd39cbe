//go:build integration

package differential

import (
	"fmt"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

func betweenGateways(t *testing.T, seed uint64) *world {
	return newWorld(seed, gateway(t, sourceRoot, "minio"), gateway(t, destinationRoot, "minio"))
}

func TestFromAshlar(t *testing.T) {
	integrationtest.Slow(t, "computes for seconds")
	t.Parallel()
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed+1), func(t *testing.T) {
			t.Parallel()
			w := betweenGateways(t, seed+1)
			w.run(40)
			t.Log(w.counts)
			if w.allowed < w.requests/10 || w.denied < w.requests/10 {
				t.Error("the requests are too much alike")
			}
		})
	}
}

func TestConsolidation(t *testing.T) {
	integrationtest.Slow(t, "computes for seconds")
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed+1), func(t *testing.T) {
			t.Parallel()
			c := newConsolidation(seed+1, gateway(t, sourceRoot, "minio"), gateway(t, sourceRoot, "minio"), nil, gateway(t, destinationRoot, "minio"))
			c.consolidate(6)
			t.Log(c.events)
		})
	}
}

func TestPlantedFaultsAreFound(t *testing.T) {
	integrationtest.Slow(t, "computes for seconds")
	t.Parallel()
	w := betweenGateways(t, 4)
	w.migrate()
	name := keysOf(w.buckets)[0]
	w.everKnown, w.identities.users["planted"] = []string{"planted"}, &holder{}
	for _, s := range []*site{w.from, w.to} {
		s.administer("CreateUser", "UserName", "planted")
		s.giveKey("planted", "planted")
	}
	set := func(atSource, atAshlar string) {
		for s, effect := range map[*site]string{w.from: atSource, w.to: atAshlar} {
			s.administer("PutUserPolicy", "UserName", "planted", "PolicyName", "p", "PolicyDocument", jsonOf(policyOf(rule(effect, "s3:Get* s3:List*", "*"))))
		}
	}
	want := func(what, text string) {
		t.Helper()
		if len(w.faults) != 1 || !strings.Contains(w.faults[0], text) {
			t.Errorf("%s: the faults are %q, want one with %q", what, w.faults, text)
		}
		w.faults = nil
	}
	w.to.do("PUT", name+"/planted", "")
	w.compareContent()
	want("an object too many", `only Ashlar ["planted`)
	w.from.do("PUT", name+"/planted", "")
	set("Allow", "Deny")
	w.compareRequests(40)
	want("a lost permission", "Ashlar rejected")
	set("Deny", "Allow")
	w.compareRequests(40)
	want("a gained permission", "the source says rejected")
}
