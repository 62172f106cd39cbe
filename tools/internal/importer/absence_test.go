package importer

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

func TestOnlyAnS3DocumentProvesThatASettingIsGone(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	from.do("PUT", "data|object-lock", nineDays)
	from.setAll("m1")
	wantRun(t, from, to, Options{Final: true})
	type response struct {
		status int
		body   string
	}
	for _, wrong := range []response{
		{200, ""}, {204, ""}, {404, ""}, {405, ""}, {501, ""}, {200, "{}"}, {200, "null"}, {200, "<html>Sign in</html>"}, {404, "<html>Not Found</html>"},
		{200, "<ListBucketResult><Name>data</Name></ListBucketResult>"}, {200, "<VersioningConfiguration/>"},
		{404, "<Error><Code>NoSuchKey</Code></Error>"}, {501, "<Error><Code>NotImplemented</Code></Error>"},
	} {
		for _, names := range [][]string{{"policy"}, {"tagging", "cors", "website", "lifecycle", "object-lock"}} {
			_, notices, err := run(t.Context(), through(from, func(r *http.Response) error {
				if slices.ContainsFunc(names, r.Request.URL.Query().Has) {
					respond(r, wrong.status, wrong.body)
				}
				return nil
			}), to, Options{Final: true})
			must(t, err)
			failures := strings.Count(fmt.Sprint(notices), "failed data/")
			to.wantAll("m1", fmt.Sprint(wrong, names))
			if failures != len(names) || !strings.Contains(to.read("data|object-lock"), "<Days>9") {
				t.Errorf("%v for %s: %d failures, and %s", wrong, names, failures, to.read("data|object-lock"))
			}
		}
	}
}

// asCeph responds with a listing to the request for a setting.
func asCeph(setting string) func(*http.Response) {
	return func(r *http.Response) {
		if asks(r, setting) {
			respond(r, 200, "<ListBucketResult><Name>data</Name></ListBucketResult>")
		}
		r.Header.Set("X-Amz-Request-Id", "tx00000a8aba53097284bb8-006b36dca5-100d-default")
	}
}

func TestStoresThatImplyThatThereIsNoSetting(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(r *http.Response)
		want []string
	}{
		"Garage": {func(r *http.Response) {
			if asks(r, "lifecycle") {
				respond(r, 404, "")
			} else if asks(r, "cors") {
				respond(r, 204, "")
			} else if asks(r, "policy") {
				respond(r, 501, "<Error><Code>NotImplemented</Code><Message>Unimplemented action: GetBucketPolicy</Message></Error>")
			}
		}, nil},
		"SeaweedFS": {func(r *http.Response) {
			r.Header.Set("Server", "SeaweedFS 30GB")
			if asks(r, "website") {
				respond(r, 200, "<ListBucketResult><Name>data</Name></ListBucketResult>")
			}
		}, nil},
		"Ceph":                {asCeph("encryption"), nil},
		"a proxy before Ceph": {asCeph("lifecycle"), []string{"failed data/lifecycle: the source does not respond with the setting lifecycle"}},
		"a listing of another store": {func(r *http.Response) {
			asCeph("encryption")(r)
			r.Header.Del("X-Amz-Request-Id")
		}, []string{"failed data/encryption: the source does not respond with the setting encryption"}},
		"a proxy": {func(r *http.Response) {
			if asks(r, "lifecycle") {
				respond(r, 404, "")
			}
		}, []string{"failed data/lifecycle: the source does not respond with the setting lifecycle"}},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := pairOfGateways(t)
			versionedBucket(from, "a")
			wantPredicted(t, through(from, func(r *http.Response) error { c.edit(r); return nil }), to, Options{Final: true}, c.want...)
		})
	}
}

func TestWhatNoCopyGetsIsNamed(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a", "b")
	source := through(from, func(r *http.Response) error {
		r.Header.Set("Server", "MinIO")
		r.Header.Set("X-Amz-Storage-Class", "WARM-TIER")
		r.Header.Set("X-Minio-Meta-Owner", "ann")
		if asks(r, "replication") {
			respond(r, http.StatusOK, "<ReplicationConfiguration><Rule><Status>Enabled</Status></Rule></ReplicationConfiguration>")
		}
		return nil
	})
	for range 2 {
		wantPredicted(t, source, to, Options{}, "changed data/cors", "changed data/metadata: headers that begin with x-minio-meta-",
			"changed data/replication: not imported: set it up again. MinIO also serves objects that only", "changed data/storage class WARM-TIER")
	}
}

func TestTheSettingForMinIOsKeysIsAdvised(t *testing.T) {
	for _, c := range []struct{ fromMinIO, hasSetting, want bool }{{true, false, true}, {true, true, false}, {false, false, false}} {
		advised := false
		im := New(Options{}, func(n Notice) { advised = advised || n.Reason == needsMinIOAnswers })
		im.source.minio, im.Target.MinIO = c.fromMinIO, c.hasSetting
		im.advise(nil)
		if advised != c.want {
			t.Errorf("%+v: advised is %v", c, advised)
		}
	}
}
