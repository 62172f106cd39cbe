package importer

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

// wantNotice imports, and expects a notice for each prefix, beside any others.
func wantNotice(t *testing.T, from, to site, opt Options, want ...string) *Import {
	t.Helper()
	im, notices, err := run(t.Context(), from, to, opt)
	must(t, err)
	for _, prefix := range want {
		if !slices.ContainsFunc(notices, func(n string) bool { return strings.HasPrefix(n, prefix) }) {
			t.Fatalf("notices %q lack %q", notices, prefix)
		}
	}
	return im
}

func TestImportedSettingsSpareTheObjectsOfOthers(t *testing.T) {
	for name, write := range map[string]func(t *testing.T, to site){
		"a client":       func(t *testing.T, to site) { to.do("PUT", "data", ""); to.put("data/own/secret", "secret") },
		"another source": func(t *testing.T, to site) { wantRun(t, storeWith(t, "secret", false, "own/secret"), to, Options{}) },
		"a directory":    func(t *testing.T, to site) { someFiles(t, "own/secret").load(to, Options{}) },
	} {
		t.Run(name, func(t *testing.T) {
			from, to := pairOfGateways(t)
			write(t, to)
			versionedBucket(from, "pub/a")
			from.publish(forAll("Allow", "s3:GetObject", "o"))
			from.do("PUT", "data|lifecycle", rulesXML(ruleXML("all", anyKey, expireAfter(9)), ruleXML("pub", "<Prefix>pub/</Prefix>", expireAfter(9))))
			final := Options{Final: true}
			dry := Options{Source: from.Client, Destination: to.Client, Parallel: 1, Final: true, DryRun: true}
			must(t, New(dry, func(n Notice) {
				if n.Type == Failed && n.Key != "" {
					final.Acknowledge = append(final.Acknowledge, n.ID)
				}
			}).Run(t.Context()))
			wantNotice(t, from, to, final, `failed data/lifecycle rule "all": it was held back, because it would also expire`, opensMore)
			if rules := to.read("data|lifecycle"); to.isPublic("data/own/secret") || strings.Contains(rules, "<ID>all") || !strings.Contains(rules, "<ID>pub") {
				t.Error(to.read("data|policy"), rules)
			}
			from.publish(forAll("Allow", "s3:GetObject", "pub/"))
			wantNotice(t, from, to, final)
			if !to.isPublic("data/pub/a") || strings.Contains(to.read("data|lifecycle"), "<ID>all") {
				t.Error(to.read("data|policy"), to.read("data|lifecycle"))
			}
		})
	}
}

func TestASecondSourceMeetsTheSettingsOfTheFirst(t *testing.T) {
	t.Parallel()
	first, second, to := storeWith(t, "first", false, "a"), storeWith(t, "second", false, "b", "m1/old"), gateway(t, "minio")
	first.setAll("m1")
	wantRun(t, first, to, Options{Final: true})
	wantNotice(t, second, to, Options{Final: true}, "changed data/cors", "changed data/lifecycle", "changed data/policy", "failed data/m1/old: the destination's lifecycle rule")
	to.wantAll("m1", "after a source without settings")
	second.setAll("m2")
	wantNotice(t, asMinIO(second), to, Options{Final: true}, "failed data/cors: the destination has a different one from "+first.Endpoint, "failed data/lifecycle", "failed data/policy", "failed data/tagging")
	to.wantAll("m1", "after a source with other settings")
	to.wantObjects(map[string]string{"data/b": "second", "data/m1/old": "404"})
}

func TestNothingIsCopiedUnderThePermissionsOfAnotherSource(t *testing.T) {
	t.Parallel()
	first, second, to := storeWith(t, "first", false, "a"), storeWith(t, "second", false, "b"), gateway(t, "minio")
	for _, s := range []site{first, second} {
		s.publish(forAll("Allow", "s3:GetObject", ""))
	}
	wantRun(t, first, to, Options{})
	rejected := "failed data/: the policy that was imported from " + first.Endpoint
	wantPredicted(t, second, to, Options{}, rejected)
	someFiles(t, "c").load(to, Options{}, rejected)
	to.wantObjects(map[string]string{"data/b": "404", "data/c": "404"})
}

func TestAnUndoBringsBackSettings(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for _, marker := range []string{"", "m2"} {
		from, to := storeWith(t, "x", false, "a"), gateway(t, "aws")
		from.setAll("m1")
		wantRun(t, from, to, Options{Final: true})
		from.setAll(marker)
		id := wantNotice(t, from, to, Options{Final: true}).UndoID()
		to.wantAll(marker, "after the run")
		restored := []string{"restore data/cors", "restore data/lifecycle", "restore data/policy", "restore data/tagging", "restore data/website"}
		wantUndo(t, to, Options{DryRun: true}, id, restored...)
		wantUndo(t, to, Options{}, id, restored...)
		to.wantAll("m1", "after the undo")

		id = wantNotice(t, from, to, Options{Final: true}).UndoID()
		to.wantAll(marker, "after another run")
		to.setAll("m3")
		_, notices, err := runUndo(t.Context(), to, Options{}, id)
		must(t, err)
		if strings.Count(fmt.Sprint(notices), "it has changed since") != len(restored) {
			t.Errorf("notices %q", notices)
		}
		to.wantAll("m3", "after the administrator's change")
	}
}

func TestAnUndoBringsBackAWithdrawnPolicy(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	from, to := storeWith(t, "first", false, "a"), gateway(t, "minio")
	wantRun(t, from, to, Options{})
	wantNotice(t, storeWith(t, "second", false, "b"), to, Options{})
	from.publish(forAll("Allow", "s3:GetObject", "pub/"))
	from.put("data/pub/a", "a")
	wantNotice(t, from, to, Options{})
	to.put("data/pub/secret", "s")
	id := wantNotice(t, from, to, Options{Final: true}, opensMore).UndoID()
	if id == "" {
		t.Fatal("the run has not kept the policy")
	}
	_, notices, err := runUndo(t.Context(), to, Options{}, id)
	must(t, err)
	if to.isPublic("data/pub/secret") || !strings.Contains(fmt.Sprint(notices), "only its denials") {
		t.Errorf("%s after %q", to.read("data|policy"), notices)
	}
	to.do("DELETE", "data/pub/secret", "")
	wantUndo(t, to, Options{}, id, "restore data/policy")
	if !to.isPublic("data/pub/a") {
		t.Error(to.read("data|policy"))
	}

	to.put("data/pub/secret", "s")
	from.put("data/new", "n")
	id = wantNotice(t, from, to, Options{Final: true}, opensMore).UndoID()
	_, notices, err = runUndo(t.Context(), to, Options{}, id)
	must(t, err)
	if !strings.Contains(fmt.Sprint(notices), "versions were imported since") {
		t.Errorf("notices %q after a run that has also copied", notices)
	}
}

// A later final run without copies must not hide those that came after an earlier one.
func TestAnUndoOfTwoRunsOpensNothingImportedBetweenThem(t *testing.T) {
	integrationtest.Slow(t, "takes up to a second")
	t.Parallel()
	from, to := storeWith(t, "first", false, "pub/a"), gateway(t, "minio")
	from.publish(forAll("Allow", "s3:GetObject", "pub/"))
	wantNotice(t, from, to, Options{})
	from.publish(forAll("Allow", "s3:GetObject", "other/"))
	first := wantNotice(t, from, to, Options{Final: true}).UndoID()
	from.put("data/pub/secret", "s")
	wantNotice(t, from, to, Options{})
	from.publish(forAll("Allow", "s3:GetObject", "third/"))
	second := wantNotice(t, from, to, Options{Final: true}).UndoID()

	wantUndo(t, to, Options{}, second, "restore data/policy")
	_, notices, err := runUndo(t.Context(), to, Options{}, first)
	must(t, err)
	if to.isPublic("data/pub/secret") || !strings.Contains(fmt.Sprint(notices), "versions were imported since") {
		t.Errorf("%s after %q", to.read("data|policy"), notices)
	}
}

func TestAnUndoOpensNothingNew(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	public := func(s site) { s.publish(forAll("Allow", "s3:GetObject", "")) }
	private := func(s site) { s.do("DELETE", "data|policy", "") }
	for name, c := range map[string]struct {
		answers       string
		before, after func(from site)
		since         func(to site)
		open          bool
	}{
		"the same objects": {"aws", public, private, nil, true},
		"a new object":     {"aws", public, func(s site) { private(s); s.put("data/secret", "s") }, nil, false},
		"a client's":       {"aws", public, private, func(to site) { to.put("data/secret", "s") }, false},
		"a removed object": {"minio", func(s site) { s.put("data/secret", "s") }, func(s site) { s.do("DELETE", "data/secret", ""); public(s) }, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			from, to := storeWith(t, "x", false, "a", "b", "c"), gateway(t, c.answers)
			c.before(from)
			wantRun(t, from, to, Options{})
			c.after(from)
			id := wantNotice(t, from, to, Options{Final: true}, "remove data/").UndoID()
			if c.since != nil {
				c.since(to)
			}
			_, notices, err := runUndo(t.Context(), to, Options{}, id)
			must(t, err)
			if to.isPublic("data/a") != c.open || !c.open && (to.read("data/secret") != "s" || !strings.Contains(fmt.Sprint(notices), "only its denials")) {
				t.Errorf("%s after %q", to.read("data|policy"), notices)
			}
		})
	}
}

func TestTheDefaultBlockOfAnUnfinishedRunIsLifted(t *testing.T) {
	t.Parallel()
	store := storeWith(t, "x", false, "a")
	store.publish(forAll("Allow", "s3:GetObject", ""))
	from := asMinIO(store)
	for name, begin := range map[string]func(to site){
		"this release": func(to site) {
			failing := intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if r.URL.Query().Has(publicBlock) {
					http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
				} else {
					next.ServeHTTP(w, r)
				}
			})
			wantRun(t, from, failing, Options{}, "failed data/: ")
		},
		"an older release": func(to site) {
			to.do("PUT", "data", "")
			to.do("PUT", "data|x-ashlar-import", fmt.Sprintf(`{"format":1,"sources":[{"url":%q}],"created":true}`, from.Endpoint))
		},
	} {
		to := gateway(t, "aws")
		begin(to)
		wantRun(t, from, to, Options{}, "changed data/cors")
		if !to.isPublic("data/a") {
			t.Errorf("after a run of %s: %s", name, to.read("data|publicAccessBlock"))
		}
	}
}
