package importer

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/s3client"
)

func pairOfGateways(t *testing.T) (from, to site) {
	t.Parallel()
	return gateway(t, "aws"), gateway(t, "minio")
}

// put writes an object and returns its version id.
func (s site) put(target, body string, headers ...string) string {
	s.t.Helper()
	h, _, err := s.try("PUT", target, body, headers...)
	must(s.t, err)
	return h.Get("X-Amz-Version-Id")
}

// read returns an object, or the status of the error.
func (s site) read(target string) string {
	_, text, err := s.try("GET", target, "")
	if err != nil {
		return fmt.Sprint(s3client.StatusOf(err))
	}
	return text
}

func (s site) wantObjects(want map[string]string) {
	s.t.Helper()
	for target, text := range want {
		if has := s.read(target); has != text {
			s.t.Errorf("%s is %q, want %q", target, has, text)
		}
	}
}

// wantPredicted is wantRun after a dry run that must say the same.
func wantPredicted(t *testing.T, from, to site, opt Options, want ...string) *Import {
	t.Helper()
	opt.DryRun = true
	dry := wantRun(t, from, to, opt, want...)
	opt.DryRun = false
	im := wantRun(t, from, to, opt, want...)
	count := func(im *Import) [4]int64 {
		return [4]int64{im.Copied.Load(), im.Bytes.Load(), im.Updated.Load(), im.Removed.Load()}
	}
	if count(dry) != count(im) {
		t.Errorf("copied, bytes, updated, removed: %v, predicted %v", count(im), count(dry))
	}
	return im
}

func TestOnlyAFinalRunAppliesDeletions(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "plain", "")
	from.do("PUT", "docs", "")
	from.versioning("docs", "Enabled")
	from.put("plain/deleted", "old")
	from.put("plain/kept", "kept")
	from.put("docs/undeleted", "good")
	marker, _, err := from.try("DELETE", "docs/undeleted", "")
	must(t, err)
	oldest := from.put("docs/rolled-back", "oldest")
	from.put("docs/rolled-back", "good")
	bad := from.put("docs/rolled-back", "bad")
	wantPredicted(t, from, to, Options{})

	from.do("DELETE", "plain/deleted", "")
	from.do("DELETE", "docs/rolled-back|versionId="+oldest, "")
	wantPredicted(t, from, to, Options{Buckets: []string{"docs"}}, "extra docs/rolled-back")
	from.do("DELETE", "docs/undeleted|versionId="+marker.Get("X-Amz-Version-Id"), "")
	from.do("DELETE", "docs/rolled-back|versionId="+bad, "")
	const current = ": it is current at the destination"
	wantPredicted(t, from, to, Options{}, "extra docs/rolled-back", "extra docs/rolled-back", "extra docs/undeleted", "extra plain/deleted",
		"failed docs/rolled-back"+current, "failed docs/undeleted"+current, "failed plain/deleted"+current)
	before := map[string]string{"plain/deleted": "old", "docs/undeleted": "404", "docs/rolled-back": "bad"}
	to.wantObjects(before)

	declined := errors.New("no")
	_, shown, err := run(t.Context(), from, to, Options{Final: true, Confirm: func(int64) error { return declined }})
	if err != declined || len(shown) != 4 {
		t.Fatalf("%v after %q", err, shown)
	}
	to.wantObjects(before)
	wantPredicted(t, from, to, Options{Final: true}, shown...)
	for _, bucket := range []string{"plain", "docs"} {
		if want, has := from.describe(bucket), to.describe(bucket); !slices.Equal(has, want) {
			t.Errorf("%q, want %q", has, want)
		}
	}
	wantPredicted(t, from, to, Options{Final: true})
}

func TestAFinalRunKeepsWhatClientsWroteAndLocksProtect(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	from.do("PUT", "plain", "")
	held := from.put("locked/held", "held", "X-Amz-Object-Lock-Legal-Hold", "ON")
	for _, key := range []string{"tagged", "copied", "stays"} {
		from.put("plain/"+key, key)
	}
	wantRun(t, from, to, Options{})
	from.do("PUT", "locked/held|legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	from.do("DELETE", "locked/held|versionId="+held, "")
	from.do("DELETE", "plain/tagged", "")
	from.do("DELETE", "plain/copied", "")
	to.put("plain/new", "new")
	to.do("PUT", "plain/tagged|tagging", "<Tagging><TagSet><Tag><Key>by</Key><Value>client</Value></Tag></TagSet></Tagging>")
	to.put("plain/copied", "", "X-Amz-Copy-Source", "plain/copied", "X-Amz-Metadata-Directive", "REPLACE", "X-Amz-Meta-By", "client")
	wantPredicted(t, from, to, Options{Final: true}, "extra locked/held: the source has deleted it; it was kept, because a lock", "extra plain/copied", "extra plain/new",
		"extra plain/tagged", "failed locked/held", "failed plain/copied: a client", "failed plain/new: a client", "failed plain/tagged")

	// The gateway decides by itself, in case a client was quicker than the run.
	b := &bucket{Import: New(Options{Destination: to.Client, Parallel: 1}, nil)}
	defer b.to.HTTP.CloseIdleConnections()
	for target, status := range map[string]int{"plain/new": 412, "plain/tagged": 412, "plain/copied": 412, "locked/held": 403} {
		var key string
		b.name, key, _ = strings.Cut(target, "/")
		copies, err := b.listCopies().only(t.Context(), key)
		must(t, err)
		b.record.ID = copies[0].Source
		if err := b.removeVersion(t.Context(), &copies[0]); s3client.StatusOf(err) != status {
			t.Errorf("removing %s: %v", target, err)
		}
	}
	to.wantObjects(map[string]string{"plain/new": "new", "plain/tagged": "tagged", "plain/copied": "copied", "locked/held": "held"})
}

func TestAnImplausibleSourceStopsTheRemovals(t *testing.T) {
	integrationtest.Slow(t, "runs many imports")
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "")
	from.do("PUT", "other", "")
	from.put("other/a", "a")
	for i := range 12 {
		from.put(fmt.Sprint("data/", i), "x")
	}
	wantRun(t, from, to, Options{})
	wantStops := func(from site, opt Options, want ...string) (codes []string) {
		t.Helper()
		for _, opt.DryRun = range []bool{true, false} {
			codes = wantStopped(t, from, to, opt, want...).same
		}
		if has := len(to.describe("data")); has < 12 {
			t.Fatalf("%d objects are left", has)
		}
		return codes
	}
	final, stranger := Options{Final: true}, gateway(t, "aws")
	wantStops(stranger, final, "the source has no buckets")
	for i := range 11 {
		from.do("DELETE", fmt.Sprint("data/", i), "")
	}
	wantStops(from, final, "lacks 11 of the 12 versions")
	from.do("DELETE", "data/11", "")
	wantStops(from, final, "has nothing in the bucket data")
	from.do("DELETE", "data", "")
	wantStops(from, Options{Final: true, AllowRemovals: 12}, "no longer has the bucket data")
	missing := wantStops(from, Options{}, "no longer has the bucket data")
	wantPredicted(t, from, to, Options{Accept: missing}, "failed data/: the source has deleted this bucket")
	wantStops(from, Options{Final: true, AllowRemovals: 11}, "has nothing in the bucket data")

	_, notices, err := run(t.Context(), through(from, func(*http.Response) error { return nil }), to, Options{Final: true, AllowRemovals: 12}) // by another URL
	must(t, err)
	if len(notices) != 13 || to.read("data") != "404" || to.read("other/a") != "a" {
		t.Fatalf("the bucket is %s after %q", to.read("data"), notices)
	}
}

func TestVersionsOfOneSecondKeepTheirOrder(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "")
	from.put("data/meta", "same", "X-Amz-Meta-N", "1")
	from.do("PUT", "docs", "")
	from.versioning("docs", "Enabled")
	var ids []string
	for round := range 6 {
		from.versioning("docs", []string{"Enabled", "Suspended"}[round%2])
		for i := range 2 {
			id := from.put("docs/a", fmt.Sprint(round, i))
			if round%2 == 0 {
				ids = append(ids, id)
			}
		}
		from.do("DELETE", "docs/a|versionId="+ids[0], "")
		ids = ids[1:]
		from.put("data/meta", "same", "X-Amz-Meta-M", fmt.Sprint(round))
		_, notices, err := run(t.Context(), from, to, Options{Final: true})
		must(t, err)
		if slices.ContainsFunc(notices, func(n string) bool { return !strings.HasPrefix(n, Remove) }) {
			t.Fatalf("round %d: %q", round, notices)
		}
		for _, bucket := range []string{"data", "docs"} {
			if want, has := from.describe(bucket), to.describe(bucket); !slices.Equal(has, want) {
				t.Fatalf("round %d: %q, want %q", round, has, want)
			}
		}
	}
}
