package importer

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar/s3gw/replication/replicator"
)

// If the import took it for another store, it would activate rules that delete what MinIO keeps.
func TestMinIOIsRecognizedBehindAProxyWithALimitedKey(t *testing.T) {
	t.Parallel()
	from := storeWith(t, "one", true, "a")
	from.do("PUT", "data|lifecycle", rulesXML(ruleXML("x", tagged, keepNewer(1, 5))))
	owners := regexp.MustCompile(`<Owner><ID>[^<]*`)
	for _, owner := range []string{minioOwner, "another"} {
		proxied := through(from, func(r *http.Response) error {
			r.Header.Set("Server", "nginx")
			r.Header.Del(replicator.NativeHeader)
			switch u := r.Request.URL; {
			case u.Path == "/":
				respond(r, http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
			case u.Query().Has("max-keys"):
				return rewrite(r, func(doc string) string { return owners.ReplaceAllString(doc, "<Owner><ID>"+owner) })
			}
			return nil
		})
		to := gateway(t, "aws")
		_, notices := mustRun(t, proxied, to, Options{Final: true, Buckets: []string{"data"}})
		if active := strings.Contains(to.read("data|lifecycle"), "<ID>x<"); active == (owner == minioOwner) {
			t.Errorf("with the owner %s, the rule is active: %t; the notices are %q", owner, active, notices)
		}
	}
}

func TestLockIsCopiedIfResponsesLackItsHeaders(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "aws"), gateway(t, "aws")
	from.do("PUT", "data", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	lock := []string{headerHold, "ON", headerMode, "COMPLIANCE", headerUntil, "2099-01-01T00:00:00Z"}
	for name, headers := range map[string][]string{"hold": lock[:2], "retention": lock[2:], "both": lock, "none": nil} {
		from.do("PUT", "data/"+name, name, headers...)
		from.putInOnePart("data/parts/"+name, name, headers...)
	}
	wantRun(t, through(from, func(r *http.Response) error {
		for _, name := range []string{headerHold, headerMode, headerUntil} {
			r.Header.Del(name)
		}
		return nil
	}), to, Options{})
	if got, want := to.describe("data"), from.describe("data"); !slices.Equal(got, want) {
		t.Errorf("the copies are %q, want %q", got, want)
	}
}
