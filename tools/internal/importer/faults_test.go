package importer

import (
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"

	"ashlar/tools/identity"
)

// limited returns a key for the bucket data alone, which lacks some actions.
func (s site) limited(name string, lacks ...string) site {
	const on = `"],"Resource":["arn:aws:s3:::data","arn:aws:s3:::data/*"]}`
	statements := []string{`{"Effect":"Allow","Action":["s3:*","s3:ReplicateObject` + on}
	if lacks != nil {
		statements = append(statements, `{"Effect":"Deny","Action":["`+strings.Join(lacks, `","`)+on)
	}
	client := &identity.Client{URL: s.Endpoint, Region: s.Region, AccessKey: s.AccessKey, SecretKey: s.SecretKey}
	_, err := client.CreatePolicy(s.t.Context(), name, bucketPolicy(statements...))
	must(s.t, err)
	_, err = client.CreateUser(s.t.Context(), identity.NewUser{Name: name, Policies: []string{name}})
	must(s.t, err)
	key, err := client.CreateKey(s.t.Context(), name)
	must(s.t, err)
	return s.as(key.ID, key.Secret)
}

// responding replaces the responses to some requests with an error.
func responding(s site, status int, code string, to func(*http.Response) bool) site {
	return through(s, func(r *http.Response) error {
		if to(r) {
			respond(r, status, "<Error><Code>"+code+"</Code></Error>")
		}
		return nil
	})
}

func isFor(path string) func(*http.Response) bool {
	return func(r *http.Response) bool { return r.Request.URL.Path == path }
}

const opensMore = "failed data/policy: it would also open objects"

var onlyData = Options{Buckets: []string{"data"}, Final: true}

func TestSettingsThatChangeDuringTheRunAreNotInstalled(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.publish(forAll("Allow", "s3:GetObject", ""))
	from.do("PUT", "data|lifecycle", expireAll)
	var once sync.Once
	wantRun(t, through(from, func(r *http.Response) error {
		r.Header.Set("Server", "MinIO")
		if r.Request.URL.Path == "/data/a" {
			once.Do(func() {
				from.do("DELETE", "data|policy", "")
				from.do("DELETE", "data|lifecycle", "")
			})
		}
		return nil
	}), to, Options{Final: true}, "changed data/cors", "failed data/lifecycle: it changed", "failed data/policy: it changed")
	if to.isPublic("data/a") || to.read("data|lifecycle") != "404" {
		t.Error(to.read("data|policy"), to.read("data|lifecycle"))
	}
}

func TestAPolicyOpensNothingThatTheSourceLacks(t *testing.T) {
	for name, change := range map[string]func(from, to site){
		"a client's object under a key of the source": func(from, to site) {
			to.put("data/a", "secret")
			from.publish(forAll("Allow", "s3:GetObject", ""))
			wantPredicted(from.t, from, to, Options{}, "failed data/a: a client", opensMore)
		},
		"an object whose replacement failed": func(from, to site) {
			from.put("data/a", "public")
			from.publish(forAll("Allow", "s3:GetObject", ""))
			wantPredicted(from.t, responding(from, 400, "InvalidRequest", isFor("/data/a")), to, Options{}, "failed data/a", opensMore)
		},
		"an object whose removal failed": func(from, to site) {
			from.do("DELETE", "data/a", "")
			from.publish(forAll("Allow", "s3:GetObject", ""))
			wantRun(from.t, from, to.limited("keeper", "s3:ReplicateDelete"), onlyData, "failed data/a: a version was not removed", opensMore, "remove data/a")
		},
		"an older version": func(from, to site) {
			from.versioning("data", "Enabled")
			from.put("data/a", "public")
			from.do("DELETE", "data/a|versionId=null", "")
			from.publish(forAll("Allow", "s3:GetObject*", ""))
			wantPredicted(from.t, from, to, Options{}, "extra data/a", opensMore)
		},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := pairOfGateways(t)
			from.do("PUT", "data", "")
			from.put("data/a", "secret")
			from.put("data/b", "b")
			wantRun(t, from, to, Options{})
			change(from, to)
			if to.isPublic("data/a?versionId=null") || to.isPublic("data/a") {
				t.Error("the secret is public")
			}
		})
	}
}

func TestNothingIsCopiedWithoutTheDenials(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	deny := forAll("Deny", "s3:GetObject", "private/")
	from.publish(deny)
	wantRun(t, from, to, Options{})
	from.put("data/new", "new")
	unreadable := responding(from, 403, "AccessDenied", func(r *http.Response) bool { return asks(r, "policy") })
	wantPredicted(t, unreadable, to.limited("mover"), onlyData, "failed data/: its policy cannot be read, so nothing was copied")
	if doc := to.read("data|policy"); !strings.Contains(doc, "private/") {
		t.Error("the policy is", doc)
	}

	to.do("DELETE", "data|policy", "")
	wantPredicted(t, unreadable, to, Options{}, "failed data/: the imported policy was deleted at the destination, so nothing was copied")

	other := forAll("Deny", "s3:DeleteObject", "")
	to.publish(other)
	wantPredicted(t, from, to, Options{}, "failed data/: the destination's policy lacks denials")
	busy := responding(from, 503, "SlowDown", func(r *http.Response) bool { return asks(r, "policy") })
	wantPredicted(t, busy, to, Options{}, "failed data/: its policy cannot be read, so nothing was copied")
	to.wantObjects(map[string]string{"data/new": "404"})
	to.publish(other, deny)
	wantPredicted(t, from, to, Options{}, "failed data/policy: "+errOwnSetting.Error())
	to.wantObjects(map[string]string{"data/new": "new"})
}

func TestALoginPageIsNoPublicAccess(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.publish(forAll("Allow", "s3:GetObject", ""))
	login := responding(from, http.StatusFound, "Found", func(r *http.Response) bool { return r.Request.Header.Get("Authorization") == "" })
	wantPredicted(t, login, to, Options{}, "failed data/policy")
	if to.isPublic("data/a") {
		t.Error("the object is public")
	}
}

func TestMarkersThatAreListedApartFromVersions(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a", "ab")
	from.do("DELETE", "data/a", "")
	from.do("DELETE", "data/ab", "")
	wantRun(t, from, to, Options{})
	versions := regexp.MustCompile(`<Version>.*?</Version>`)
	wantPredicted(t, through(from, func(r *http.Response) error {
		return rewrite(r, func(doc string) string {
			const end = "</ListVersionsResult>"
			return strings.Replace(versions.ReplaceAllString(doc, ""), end, strings.Join(versions.FindAllString(doc, -1), "")+end, 1)
		})
	}), to, Options{Final: true})
}

func TestAFinalRunFailsWhatItCannotCompare(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	from.put("data/a", "a", "X-Amz-Object-Lock-Legal-Hold", "ON", "X-Amz-Tagging", "k=v")
	wantRun(t, from, to, Options{})
	wantPredicted(t, responding(from, 404, "NoSuchKey", isFor("/data/a")), to, Options{Final: true}, "failed data/a")

	from.do("PUT", "data/a|legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	wantPredicted(t, from, to.limited("holds", "s3:GetObjectLegalHold"), onlyData, "failed data/a: the key may not read its legal-hold")
	from.do("DELETE", "data/a|tagging", "")
	wantPredicted(t, from, to.limited("tags", "s3:GetObject*Tagging"), onlyData, "failed data/a: the key may not read its tagging")
}

func TestAClientHasDeletedAKeyThatTheSourceHides(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "cat", "cat/small")
	wantRun(t, from, to, Options{})
	to.do("DELETE", "data/cat/small", "")
	wantPredicted(t, through(from, func(r *http.Response) error {
		return rewrite(r, func(doc string) string { return without(doc, "cat/small") })
	}), to, Options{Final: true}, "extra data/cat/small", "failed data/cat/small: a client")
}

func TestADeletedBucketWhoseRecordCannotBeRead(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	to.do("PUT", "gone", "")
	to.do("PUT", "gone|x-ashlar-import", `{"format":3}`)
	wantPredicted(t, from, to, Options{Final: true}, "failed gone/: it is not known whether the source has deleted it")
}

func TestAKeptVersionHoldsBackRulesForOlderOnes(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "minio"), gateway(t, "minio")
	versionedBucket(from, "a")
	second := from.put("data/a", "second")
	from.do("PUT", "data|lifecycle", tenYears)
	wantRun(t, from, to, Options{}, "changed data/lifecycle")
	to.do("PUT", "data/a|tagging", "<Tagging><TagSet><Tag><Key>by</Key><Value>client</Value></Tag></TagSet></Tagging>")
	from.do("DELETE", "data/a|versionId="+second, "")
	from.put("data/a", "third")
	wantPredicted(t, from, to, Options{Final: true}, "extra data/a", `failed data/lifecycle rule "keep": it was held back, because the versions that were kept`)
}

func TestEveryRunNamesTheKeptCopyOfADeletedBucket(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.do("PUT", "gone", "")
	from.put("gone/a", "a")
	wantRun(t, from, to, Options{})
	from.deleteBucket("gone")
	_, _, stops, _ := runStrictly(t.Context(), from, to, Options{})
	if len(stops) != 1 {
		t.Fatalf("stops: %v", stops)
	}
	wantRun(t, from, to, Options{Accept: []string{stops[0].AcceptNew}}, "extra gone/")
	wantRun(t, from, to, Options{}, "extra gone/")
	wantRun(t, from, to, Options{Final: true}, "extra gone/")
	to.wantObjects(map[string]string{"gone/a": "a"})
}
