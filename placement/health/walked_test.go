package health

import (
	"reflect"
	"testing"
)

func TestWalkedMapKeepsNothingOfEarlierFacts(t *testing.T) {
	m, good := withShard(t)
	bad := good
	bad.Replicas = replicaStates{1: ReplicaLeads, 3: ReplicaLost, 5: ReplicaLost}
	if Judge(m, good).Reads == Judge(m, bad).Reads {
		t.Fatal("the facts make no difference")
	}
	walked := WalkMap(m)
	for _, f := range []Facts{good, bad, good} {
		got := walked.Judge(f)
		if want := Judge(m, f); !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, want\n%+v", got, want)
		}
		clear(got.GroupsByLosses) // it is the caller's
	}
	if !walked.Of(m) || walked.Of(m.Clone()) {
		t.Error("the results are of the wrong map")
	}
}
