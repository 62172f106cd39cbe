package importer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/identity"
	"ashlar/tools/signed"
)

func TestASeparateSourceGetsAMarkOfItsOwn(t *testing.T) {
	t.Parallel()
	one, two, to := storeWith(t, "one", false, "a"), storeWith(t, "two", false, "b"), gateway(t, "aws")
	from, set := switchable(one, false)
	mustRun(t, from, to, Options{})
	set(two)
	mustRun(t, from, to, Options{Accept: wantStopped(t, from, to, Options{}, "another one").same})
	set(one)
	mustRun(t, from, to, Options{Accept: wantStopped(t, from, to, Options{}, "another one").separate})
	mustRun(t, from, to, acceptAll(t, from, to, Options{Final: true}))
	to.wantObjects(map[string]string{"data/a": "one", "data/b": "two"})
}

func TestAnOrdinaryRunKeepsWhatADoubtfulObjectReplaces(t *testing.T) {
	t.Parallel()
	files, to := someFiles(t), gateway(t, "aws")
	files.write("a", "first", fileTime)
	files.load(to, Options{})
	files.write("a", "newer", fileTime.Add(time.Hour))
	if im, _ := mustRun(t, site{}, to, files.with(Options{})); im.UndoID() != "" {
		t.Error("a newer file needs no copy")
	}
	files.write("a", "outdated", fileTime)
	im, _ := mustRun(t, site{}, to, files.with(Options{}))
	to.wantObjects(map[string]string{"data/a": "outdated"})
	wantUndo(t, to, Options{}, im.UndoID(), "restore data/a")
	to.wantObjects(map[string]string{"data/a": "newer"})

	from, set := switchable(storeWith(t, "one", false, "a"), false)
	to = gateway(t, "aws")
	mustRun(t, from, to, Options{})
	set(storeWith(t, "two", false, "a"))
	im, _ = mustRun(t, from, to, acceptAll(t, from, to, Options{}))
	wantUndo(t, to, Options{}, im.UndoID(), "restore data/a")
	to.wantObjects(map[string]string{"data/a": "one"})
}

// killedAfterCopies is a destination that cancels a context instead of accepting a record that follows a copy.
func killedAfterCopies(t *testing.T, to site) (context.Context, site) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	copied, noteCopy := context.WithCancel(t.Context())
	t.Cleanup(noteCopy)
	return ctx, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == "POST" {
			noteCopy()
		} else if r.Method == "PUT" && r.URL.Query().Has(replicator.SubresourceImport) && copied.Err() != nil {
			cancel()
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func TestAnInterruptedRunDisarmsNoGuard(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, numbered("old", manyRemovals)...), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	for i := range manyRemovals {
		from.do("DELETE", fmt.Sprint("data/old", i), "")
		from.put(fmt.Sprint("data/new", i), "new")
	}
	ctx, killed := killedAfterCopies(t, to)
	if im, _, _, err := runStrictly(ctx, from, killed, Options{}); err == nil || im.Copied.Load() != manyRemovals {
		t.Fatal(im.Copied.Load(), err)
	}
	wantStopped(t, from, to, Options{Final: true}, "before a run that did not finish")
	mustRun(t, from, to, Options{})
	wantStopped(t, from, to, Options{Final: true}, "an earlier run found")
}

func TestAnAcknowledgedFailureHidesNoOtherDifference(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "source", false, "both"), storeWith(t, "client", false, "both")
	from.versioning("data", "Enabled")
	gone := from.put("data/a", "old")
	from.put("data/a", "new")
	removed := from.put("data/removed", "x")
	opt := Options{Source: from.Client, Destination: to.Client, Parallel: 1, Final: true}
	var ids []string
	must(t, New(opt, func(n Notice) {
		if n.Type == Failed {
			ids = append(ids, n.ID)
		}
	}).Run(t.Context()))
	if ids == nil {
		t.Fatal("nothing has failed")
	}
	from.do("DELETE", "data/removed|versionId="+removed, "")
	wantNotice(t, from, to, Options{Final: true, Acknowledge: ids, Confirm: func(int64) error {
		from.do("DELETE", "data/a|versionId="+gone, "")
		return nil
	}}, "acknowledged data/both", "failed data/: the source has lost versions")
}

func TestObjectLockInABucketOfOthersIsReported(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "aws"), storeWith(t, "client", false)
	from.do("PUT", "data", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	wantPredicted(t, from, to, Options{}, "changed data/object-lock: it is permanently enabled")
}

func TestSettingsDoNotReachAnImportThatIsRunning(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		// The first source's import runs during the first such request of the second one's.
		during     func(r *http.Request) bool
		one, other []string
	}{
		"before its first copy": {during: func(r *http.Request) bool { return r.URL.Query().Has("versions") }, other: []string{"extra data/a", "failed data/: it has got a policy"}},
		"during its copies": {during: func(r *http.Request) bool { return r.Method == "POST" },
			one: []string{"failed data/lifecycle: it was held back", "failed data/policy: it was held back"}},
	} {
		first, second, to := storeWith(t, "first", false, "a"), storeWith(t, "second", false, "secret"), gateway(t, "minio")
		first.publish(forAll("Allow", "s3:GetObject", ""))
		first.do("PUT", "data|lifecycle", rulesXML(ruleXML("all", anyKey, expireAfter(9))))
		var once sync.Once
		result := make(chan []string, 1)
		wantRun(t, second, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if c.during(r) {
				once.Do(func() {
					_, notices, _, err := runStrictly(t.Context(), first, to, Options{Final: true})
					result <- notices
					if err != nil {
						t.Error(err)
					}
				})
			}
			next.ServeHTTP(w, r)
		}), Options{}, c.other...)
		notices := fmt.Sprint(<-result)
		for _, want := range c.one {
			if !strings.Contains(notices, want) {
				t.Errorf("%s: %s lacks %q", name, notices, want)
			}
		}
		if to.read("data/secret") != "404" && (to.isPublic("data/secret") || to.read("data|lifecycle") != "404") {
			t.Errorf("%s: %s, %s", name, to.read("data|policy"), to.read("data|lifecycle"))
		}
	}
}

func TestRepeatingAnUndoDoesNotReverseIt(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "a"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	from.put("data/a", "new")
	wantRun(t, from, to, Options{Final: true})
	wantUndo(t, to, Options{}, LastRun, "restore data/a")
	wantUndo(t, to, Options{}, LastRun)
	to.wantObjects(map[string]string{"data/a": "old"})
}

func TestTheLastRunNamesEarlierOnes(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "a", "b", "c"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/a", "")
	earlier := wantRun(t, from, to, Options{Final: true}, "remove data/a").UndoID()
	from.do("DELETE", "data/b", "")
	wantRun(t, from, to, Options{Final: true}, "remove data/b")
	named := false
	must(t, New(Options{Destination: to.Client, Parallel: 1}, func(n Notice) { named = named || strings.Contains(n.Reason, earlier) }).Undo(t.Context(), LastRun))
	to.wantObjects(map[string]string{"data/a": "404", "data/b": "old"})
	if !named {
		t.Error("no line says that another run can be undone")
	}
}

func TestAnUndoBucketIsOnlyForTheImportOfItsUser(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "a", "b"), gateway(t, "aws", withKeys)
	mover := to.user("mover", `{"Effect":"Allow","Action":["s3:*","s3:ReplicateObject"],"Resource":"*"}`)
	wantRun(t, from, mover, Options{})
	from.do("DELETE", "data/a", "")
	id := wantRun(t, from, mover, Options{Final: true}, "remove data/a").UndoID()
	bucket := replicator.UndoPrefix + id
	if _, _, err := runUndo(t.Context(), to, Options{}, LastRun); err == nil || !strings.Contains(err.Error(), "another user made") {
		t.Error(err)
	}
	for _, method := range []string{"PUT", "DELETE"} {
		if _, _, err := mover.try(method, bucket+"|policy", map[string]string{"PUT": to.read(bucket + "|policy")}[method]); !signed.HasCode(err, "AccessDenied") {
			t.Errorf("%s of the policy: %v", method, err)
		}
	}
	withPolicy := func(key, actions string) site {
		root := &identity.Client{URL: to.Endpoint, Region: to.Region, AccessKey: to.AccessKey, SecretKey: to.SecretKey}
		_, err := root.ImportKey(t.Context(), "mover", identity.ImportedKey{ID: key, Secret: "a-secret-for-a-test",
			Policy: bucketPolicy(`{"Effect":"Allow","Action":[` + actions + `],"Resource":"*"}`)})
		must(t, err)
		return to.as(key, "a-secret-for-a-test")
	}
	withPolicy("application", `"s3:*"`).wantObjects(map[string]string{"data/b": "old", bucket: "403"})
	wantUndo(t, withPolicy("import", `"s3:*","s3:ReplicateObject"`), Options{}, LastRun, "restore data/a")
}

func TestAnUndoMeetsTheSettingsOfTheAdministrator(t *testing.T) {
	t.Parallel()
	for setting, c := range map[string]struct{ doc, failure string }{
		"policy":    {bucketPolicy(forAll("Allow", "s3:GetObject", "")), "the bucket has got a public policy"},
		"lifecycle": {rulesXML(ruleXML("all", anyKey, expireAfter(9))), "the bucket's lifecycle rules have changed"},
	} {
		for _, since := range []bool{false, true} {
			files, to := someFiles(t, "a", "b"), gateway(t, "minio")
			mustRun(t, site{}, to, files.with(Options{}))
			set := func() { to.do("PUT", "data|"+setting, c.doc) }
			must(t, os.Remove(files.path("a")))
			if !since {
				set()
			}
			im, _ := mustRun(t, site{}, to, files.with(Options{Final: true}))
			if since {
				set()
				wantUndo(t, to, Options{DryRun: true}, im.UndoID(), "failed data/a: "+c.failure)
				wantUndo(t, to, Options{}, im.UndoID(), "failed data/a: "+c.failure)
				to.do("DELETE", "data|"+setting, "")
			}
			wantUndo(t, to, Options{}, im.UndoID(), "restore data/a")
		}
	}
}

func TestAStoreThatIsSwappedDuringARunReplacesNothing(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"a", "b"} {
		one, two, to := storeWith(t, "one", false, "a"), storeWith(t, "two", false, key), gateway(t, "aws")
		from, set := switchable(one, true)
		mustRun(t, from, to, Options{})
		_, notices, _, err := runStrictly(t.Context(), from, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Query().Has("acl") { // after the plan, and before the first listing
				set(two)
			}
			next.ServeHTTP(w, r)
		}), Options{})
		to.wantObjects(map[string]string{"data/a": "one"})
		if !errors.Is(err, errSwapped) {
			t.Errorf("%v after %q", err, notices)
		}
	}
}

func TestAKeyWhoseListingsDisagreeFailsOnce(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "good", true, "a"), gateway(t, "aws")
	bad := from.put("data/a", "bad")
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/a|versionId="+bad, "")
	wantRun(t, through(from, func(r *http.Response) error {
		if r.Request.URL.Path == "/data/a" && !asks(r, "versionId") {
			r.Header.Set("X-Amz-Delete-Marker", "true")
			r.Header.Set("X-Amz-Version-Id", bad)
			respond(r, http.StatusNotFound, "")
		} else if asks(r, "list-type") {
			respond(r, http.StatusOK, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
		}
		return nil
	}), to, Options{Final: true}, "failed data/a: "+errPendingDeletion.Error())
}
