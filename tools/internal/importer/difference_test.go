package importer

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ashlar/tools/internal/importer/importplan"
)

// unmappable is a part of an import that fails one identity.
type unmappable struct {
	importplan.Part
	policies string
}

func (u *unmappable) Plan(_ context.Context, p *importplan.Plan) error {
	p.Report(Failed, "", "LDAP user ann", "it has the policies "+u.policies)
	return nil
}

func (*unmappable) Apply(context.Context, *importplan.Plan) error { return nil }

func TestDifferencesAreAcknowledgedOneByOne(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "")
	from.put("data/a", "a")
	from.put("data/sse-c", "first")
	from.do("PUT", "data|lifecycle", expireAll)
	from.do("PUT", "data|cors", settingWith["cors"]("m1"))
	to.do("PUT", "data", "")
	to.do("PUT", "data|cors", settingWith["cors"]("m2"))
	source, users := responding(from, http.StatusBadRequest, "InvalidRequest", isFor("/data/sse-c")), &unmappable{policies: "read"}
	var notes string
	failures := func(opt Options, want ...string) map[string]string {
		t.Helper()
		ids, names := map[string]string{}, []string{}
		opt.Source, opt.Destination, opt.Parallel, opt.Final, opt.Identities, notes = source.Client, to.Client, 2, true, users, ""
		must(t, New(opt, func(n Notice) {
			if n.Type == Failed {
				ids[n.Key+n.Item], names = n.ID, append(names, n.Key+n.Item)
			} else if n.Type == Note {
				notes += n.Reason
			}
		}).Run(t.Context()))
		slices.Sort(names)
		if !slices.Equal(names, want) {
			t.Fatalf("%q failed, want %q", names, want)
		}
		return ids
	}
	const ann = "LDAP user ann"
	ids := failures(Options{DryRun: true}, ann, "cors", "lifecycle", "sse-c")
	failures(Options{DryRun: true, Acknowledge: []string{ids["sse-c"]}}, ann, "cors")
	failures(Options{Acknowledge: []string{ids["cors"], "0123456789ab"}}, ann, "lifecycle", "sse-c")
	if !strings.Contains(notes, "no difference of this run has the id 0123456789ab") {
		t.Error("the notes are", notes)
	}
	failures(Options{Acknowledge: []string{ids["sse-c"], ids[ann]}})
	failures(Options{})
	if to.read("data|lifecycle") == "404" {
		t.Error("an acknowledged object holds back the rules")
	}

	from.put("data/sse-c", "second")
	from.do("PUT", "data|cors", settingWith["cors"]("m3"))
	users.policies = "read, write"
	failures(Options{}, ann, "cors", "lifecycle", "sse-c")
}

func TestTheFailureOfAWholeBucketHasNoID(t *testing.T) {
	d := newDifferences(nil)
	for _, n := range []Notice{{Type: Failed, Bucket: "data"}, {Type: Remove, Bucket: "data", Key: "a"}, {Type: Stop, Item: "key"}} {
		if d.identify(n).ID != "" {
			t.Errorf("%v can be acknowledged", n)
		}
	}
}

func TestAcknowledgementOfVersion5StillMatches(t *testing.T) {
	const reason = "the data does not match its ETag or checksum: the source's copy is damaged, or its ETags are not MD5 digests (--ignore-etags)"
	d := newDifferences(nil)
	d.recorded[d.identify(Notice{Type: Failed, Key: "k", Reason: reason}).ID] = true
	if n := d.identify(Notice{Type: Failed, Key: "k", Reason: errBadDigest.Error()}); n.Type != Acknowledged {
		t.Errorf("the notice is %+v", n)
	}
}
