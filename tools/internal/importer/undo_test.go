package importer

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/identity"
)

// user returns the key of a new user with a policy of these statements.
func (s site) user(name string, statements ...string) site {
	return s.userWith(name, bucketPolicy(statements...))
}

func (s site) userWith(name, policy string) site {
	client := &identity.Client{URL: s.Endpoint, Region: s.Region, AccessKey: s.AccessKey, SecretKey: s.SecretKey}
	_, err := client.CreatePolicy(s.t.Context(), name, policy)
	must(s.t, err)
	_, err = client.CreateUser(s.t.Context(), identity.NewUser{Name: name, Policies: []string{name}})
	must(s.t, err)
	key, err := client.CreateKey(s.t.Context(), name)
	must(s.t, err)
	return s.as(key.ID, key.Secret)
}

func (s site) keys() (access, secret string) { return s.AccessKey, s.SecretKey }

func runUndo(ctx context.Context, to site, opt Options, id string) (im *Import, notices []string, err error) {
	opt.Destination, opt.Parallel = to.Client, 4
	im = New(opt, func(n Notice) {
		if n.Type != Note {
			notices = append(notices, n.Type+" "+n.Bucket+"/"+n.Key+n.Item+": "+n.Reason)
		}
	})
	err = im.Undo(ctx, id)
	slices.Sort(notices)
	return im, notices, err
}

func wantUndo(t *testing.T, to site, opt Options, id string, want ...string) *Import {
	t.Helper()
	if opt.DryRun {
		to = readOnly(to)
	}
	im, notices, err := runUndo(t.Context(), to, opt, id)
	must(t, err)
	if !slices.EqualFunc(notices, want, strings.HasPrefix) {
		t.Fatalf("notices %q, want %q", notices, want)
	}
	return im
}

// acceptAll returns the options with the codes of all guards that they meet.
func acceptAll(t *testing.T, from, to site, opt Options) Options {
	for dry := opt; ; {
		dry.DryRun, dry.Accept = true, opt.Accept
		_, _, stops, _ := runStrictly(t.Context(), from, to, dry)
		if len(stops) == 0 {
			return opt
		}
		for _, n := range stops {
			opt.Accept = append(opt.Accept, n.Accept)
		}
	}
}

func (s site) deleteBucket(bucket string) {
	b := New(Options{Destination: s.Client, Parallel: 1}, nil).newBucket(bucket, bucket)
	defer b.to.HTTP.CloseIdleConnections()
	l := b.listCopies()
	must(s.t, l.fetch(s.t.Context()))
	for _, v := range l.ahead {
		s.do("DELETE", bucket+"/"+v.Key+"|versionId="+v.ID, "")
	}
	s.do("DELETE", bucket, "")
}

func TestAnUndoBringsBackWholeBuckets(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	from, to := gateway(t, "minio"), gateway(t, "minio", withKeys)
	from.fill()
	from.do("DELETE", "photos|policy", "")
	mustRun(t, from, to, Options{Final: true})
	before := map[string][]string{}
	for _, bucket := range buckets[1:] {
		before[bucket] = to.describe(bucket)
		from.deleteBucket(bucket)
	}
	im, notices := mustRun(t, from, to, acceptAll(t, from, to, Options{Final: true}))
	if has := to.read("photos") + to.read("paused") + to.read("plain"); has != "404404404" {
		t.Fatalf("%s after %q", has, notices)
	}
	_, predicted, err := runUndo(t.Context(), readOnly(to), Options{DryRun: true}, LastRun)
	must(t, err)
	wantUndo(t, to, Options{}, im.UndoID(), predicted...)
	if strings.Contains(fmt.Sprint(predicted), Failed) {
		t.Error(predicted)
	}
	for bucket, want := range before {
		if has := to.describe(bucket); !slices.Equal(has, want) {
			t.Errorf("%s is %q, want %q", bucket, has, want)
		}
	}
	for target, want := range map[string]string{"photos|lifecycle": "3650", "photos|tagging": "team", "paused|versioning": "Suspended"} {
		if has := to.read(target); !strings.Contains(has, want) {
			t.Errorf("%s lacks %s: %s", target, want, has)
		}
	}
	wantStopped(t, from, to, Options{}, "no longer has", "no longer has", "no longer has")
}

func TestAnUndoKeepsWhatWasWrittenSince(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "removed", "removed-2", "replaced", "replaced-2"), gateway(t, "aws")
	from.put("data/metadata", "same", "X-Amz-Meta-N", "old")
	from.put("data/tagged", "t", "X-Amz-Tagging", "n=old")
	wantRun(t, from, to, Options{})
	for _, suffix := range []string{"", "-2"} {
		from.do("DELETE", "data/removed"+suffix, "")
		from.put("data/replaced"+suffix, "new")
	}
	from.put("data/metadata", "same", "X-Amz-Meta-N", "new")
	from.do("DELETE", "data/tagged|tagging", "")
	id := wantRun(t, from, to, Options{Final: true}, "remove data/removed-2", "remove data/removed:").UndoID()
	to.put("data/removed-2", "client")
	to.put("data/replaced-2", "client")
	failed := []string{"failed data/removed-2: the key was written since", "failed data/replaced-2: the key was written since"}
	want := append(failed, "restore data/metadata", "restore data/removed", "restore data/replaced", "restore data/tagged")
	wantUndo(t, to, Options{DryRun: true}, id, want...)
	redo := wantUndo(t, to, Options{}, id, want...).UndoID()
	wantUndo(t, to, Options{}, id, failed...)
	to.wantObjects(map[string]string{"data/removed": "old", "data/replaced": "old", "data/removed-2": "client", "data/replaced-2": "client"})
	if h, _, err := to.try("HEAD", "data/metadata", ""); err != nil || h.Get("X-Amz-Meta-N") != "old" || !strings.Contains(to.read("data/tagged|tagging"), "old") {
		t.Error(h, err, to.read("data/tagged|tagging"))
	}
	wantUndo(t, to, Options{}, redo, "restore data/metadata", "restore data/replaced")
	to.wantObjects(map[string]string{"data/replaced": "new"})
}

func TestAnUndoSuspendsVersioningUnlessTheBucketHasObjectLock(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		locks          bool
		notice, status string
	}{
		{false, "restore data/versioning", "Suspended"},
		{true, "changed data/versioning: it stays enabled", "Enabled"},
	} {
		from, to := storeWith(t, "old", true, "a"), gateway(t, "aws")
		from.versioning("data", "Suspended")
		mustRun(t, from, to, Options{})
		from.versioning("data", "Enabled")
		if c.locks {
			from.do("PUT", "data|object-lock", lockOnDoc)
		}
		im, _ := mustRun(t, from, to, Options{Final: true})
		wantUndo(t, to, Options{DryRun: true}, im.UndoID(), c.notice)
		wantUndo(t, to, Options{}, im.UndoID(), c.notice)
		if has := to.read("data|versioning"); !strings.Contains(has, c.status) {
			t.Errorf("versioning is %s, want %s", has, c.status)
		}
	}
}

func TestKeptCopiesAreClosedEncryptedAndExpire(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "aws", withKeys), gateway(t, "minio", withKeys)
	from.do("PUT", "data", "")
	from.put("data/stays", "s")
	from.put("data/secret", "secret", headerEncryption, "AES256")
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/secret", "")
	const all = `{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]}`
	const named = `{"Effect":"Allow","Action":["s3:*","s3:ReplicateObject"],"Resource":["arn:aws:s3:::*"]}`
	mover := to.user("mover", named)
	id := wantRun(t, from, mover, Options{Final: true, KeepDays: 3}, "remove data/secret").UndoID()
	bucket := replicator.UndoPrefix + id
	_, key, _ := strings.Cut(to.read(bucket+"|prefix="+folderData), "<Key>")
	key, _, _ = strings.Cut(key, "<")
	if h, data, err := to.try("GET", bucket+"/"+key, ""); err != nil || data != "secret" || h.Get(headerEncryption) != "AES256" || h.Get("X-Amz-Expiration") == "" {
		t.Errorf("%v, %q, %v", h, data, err)
	}
	if rules := to.read(bucket + "|lifecycle"); !strings.Contains(rules, "<Days>3<") || strings.Contains(to.read(""), bucket) {
		t.Error(rules, to.read(""))
	}
	for _, user := range []site{to.user("all", all), to.user("replicator", named), to.userWith("readwrite", `{"Version":"MinIO","Statement":[`+all+`]}`)} {
		user.wantObjects(map[string]string{"data/stays": "s", bucket: "403", bucket + "|versions": "403", bucket + "/" + key: "403"})
		for _, c := range [][2]string{{"DELETE", bucket + "|policy"}, {"DELETE", bucket + "|lifecycle"}, {"DELETE", bucket + "/" + key}, {"PUT", bucket + "/" + folderVersions + "x"}} {
			if _, _, err := user.try(c[0], c[1], ""); err == nil {
				t.Errorf("%s succeeded", c)
			}
		}
		if _, _, err := user.try("PUT", "data/stolen", "", "X-Amz-Copy-Source", bucket+"/"+key); err == nil {
			t.Error("a user has copied it")
		}
		if _, _, err := runUndo(t.Context(), user, Options{}, id); err == nil {
			t.Error("a user has undone the run")
		}
	}
	wantUndo(t, to, Options{}, id, "restore data/secret")

	if im, _ := mustRun(t, from, to, acceptAll(t, from, to, Options{Final: true, KeepDays: KeepNothing})); im.UndoID() != "" || to.read("data/secret") != "404" {
		t.Errorf("the run %q has kept something", im.UndoID())
	}
	over := replicator.UndoPrefix + "over"
	to.do("PUT", over, "")
	to.do("PUT", over+"|x-ashlar-import", `{"format":2,"undo_format":1,"until":"2020-01-01T00:00:00Z"}`)
	wantRun(t, from, to, Options{})
	if to.read(over) != "404" || to.read(bucket) == "404" {
		t.Error("the wrong undo bucket was deleted")
	}
}

// interrupted cancels a context at the destination's nth change, which takes effect.
func interrupted(t *testing.T, to site, n int64) (context.Context, site) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	var changes atomic.Int64
	var inTurn sync.Mutex // so that no earlier change is still in flight after the interruption
	return ctx, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == "GET" || r.Method == "HEAD" {
			next.ServeHTTP(w, r)
			return
		}
		inTurn.Lock()
		defer inTurn.Unlock()
		at := changes.Add(1)
		if at <= n {
			next.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if at == n {
			cancel()
		}
	})
}

func TestAnInterruptedRemovalOrUndoLosesNothing(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for n, finished := int64(1), false; !finished; n += racetest.Scaled[int64](1, 4) {
		from, to := storeWith(t, "old", false, "stays"), gateway(t, "aws")
		from.do("PUT", "gone", "")
		from.versioning("gone", "Enabled")
		from.put("gone/a", "first")
		from.put("gone/a", "second")
		wantRun(t, from, to, Options{})
		want := to.describe("gone")
		from.deleteBucket("gone")
		opt := acceptAll(t, from, to, Options{Final: true})
		ctx, breaking := interrupted(t, to, n)
		im, _, _, err := runStrictly(ctx, from, breaking, opt)
		finished = err == nil
		if im.UndoID() != "" {
			ctx, breaking = interrupted(t, to, n%7+1)
			_, _, _ = runUndo(ctx, breaking, Options{}, im.UndoID())
			_, _, err := runUndo(t.Context(), to, Options{}, im.UndoID())
			must(t, err)
		}
		if has := to.describe("gone"); !slices.Equal(has, want) {
			t.Fatalf("after %d changes: %q, want %q", n, has, want)
		}
	}
}

func TestARemovedBucketTakesNothingOfOthers(t *testing.T) {
	integrationtest.Slow(t, "runs many imports")
	t.Parallel()
	for why, change := range map[string]func(to site){
		"it has unfinished multipart uploads": func(to site) { to.do("POST", "gone/upload|uploads", "") },
		"it is not empty":                     func(to site) { to.put("gone/own", "x") },
		"no import brought: tagging": func(to site) {
			to.do("PUT", "gone|tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
		},
		"no import brought: versioning": func(to site) { to.versioning("gone", "Enabled") },
		"no import brought: public-access-block": func(to site) {
			to.do("PUT", "gone|publicAccessBlock", "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>")
		},
	} {
		for _, duringQuestion := range []bool{false, true} {
			from, to := storeWith(t, "one", false, "a"), gateway(t, "aws")
			from.do("PUT", "gone", "")
			from.put("gone/a", "a")
			wantRun(t, from, to, Options{})
			from.deleteBucket("gone")
			opt := acceptAll(t, from, to, Options{Final: true})
			if duringQuestion {
				opt.Confirm = func(int64) error { change(to); return nil }
			} else {
				change(to)
			}
			if _, notices := mustRun(t, from, to, opt); to.read("gone") == "404" || to.read("gone/a") != "404" || !strings.Contains(fmt.Sprint(notices), why) {
				t.Errorf("%s: %q", why, notices)
			}
		}
	}
}

func TestAnUndoDoesNotWriteToANewBucketOfTheName(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, "a"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	from.deleteBucket("data")
	im, _ := mustRun(t, from, to, acceptAll(t, from, to, Options{Final: true}))
	to.do("PUT", "data", "")
	wantUndo(t, to, Options{}, im.UndoID(), "failed data/: another bucket", "failed data/a: another bucket")
	if _, _, err := runUndo(t.Context(), to, Options{}, "no/such"); err == nil || !strings.Contains(err.Error(), im.UndoID()) {
		t.Error(err)
	}
}
