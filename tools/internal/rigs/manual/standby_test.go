//go:build integration

package manual

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/s3client"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/signed"
)

const standbyPage = "tasks/standby.md"

// readerAt returns a reader whose commands go to a site, with its root key.
func readerAt(t *testing.T, cfg dev.Config, endpoint string) *reader {
	return &reader{t: t, dir: t.TempDir(), shown: map[string]int{}, env: []string{
		"PATH=" + filepath.Dir(devtest.Program(t)) + ":" + os.Getenv("PATH"), "AWS_EC2_METADATA_DISABLED=true", "AWS_DEFAULT_REGION=us-east-1",
		"AWS_ENDPOINT_URL=" + endpoint, "AWS_ACCESS_KEY_ID=" + cfg.AccessKey, "AWS_SECRET_ACCESS_KEY=" + cfg.SecretKey,
	}}
}

func (r *reader) showAtSite(heading string) string {
	r.t.Helper()
	return r.showBlock(r.block(standbyPage, heading, "console", 0))
}

// rejected demands that a command fails with a text.
func (r *reader) rejected(line, text string) {
	r.t.Helper()
	if out, err := r.try(line); err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("%s: got %q, %v; want %q", line, out, err, text)
	}
}

// TestStandby follows the page on two small clusters, and tries the gateways' side of a pair.
func TestStandby(t *testing.T) {
	t.Parallel()
	var cut atomic.Bool
	var endpoints [2]atomic.Pointer[url.URL]
	var readers [2]*reader
	var clients [2]*signed.Client
	var secretFiles [2]string
	base := clustertest.Smallest(t)
	base.Answers = "minio" // for the admin API
	for i := range 2 {
		link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if to := endpoints[1-i].Load(); to == nil || cut.Load() {
				w.WriteHeader(http.StatusBadGateway)
			} else {
				httputil.NewSingleHostReverseProxy(to).ServeHTTP(w, r)
			}
		}))
		t.Cleanup(link.Close)
		cfg := base
		cfg.Dir, cfg.ReplicateTo = filepath.Join(t.TempDir(), "cluster"), link.URL
		cfg.SecretKey += fmt.Sprint(i)
		endpoint := clustertest.StartOne(t, cfg).S3()
		parsed, _ := url.Parse(endpoint)
		endpoints[i].Store(parsed)
		readers[i] = readerAt(t, cfg, endpoint)
		secretFiles[i] = filepath.Join(cfg.Dir, "etc", "replication.secret")
		clients[i] = &signed.Client{Endpoint: endpoint, Keys: signed.Keys{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey, Region: "us-east-1"}}
	}
	east, west := readers[0], readers[1]
	east.run("ashlar site secret >" + secretFiles[1])
	west.run("ashlar site secret >" + secretFiles[0])
	want := func(c *signed.Client, call signed.Call, code string) {
		t.Helper()
		resp, err := c.Send(t.Context(), call)
		if err == nil {
			resp.Body.Close()
		}
		if s3client.CodeOf(err) != code || (err == nil) != (code == "") {
			t.Errorf("%s %s/%s?%s: %v; want %q", call.Method, call.Bucket, call.Key, call.Query.Encode(), err, code)
		}
	}
	put := signed.Call{Method: "PUT", Bucket: "photos", Key: "k", Body: []byte("data")}
	east.run("ashlar bucket create photos")
	want(clients[0], put, "")
	created, err := east.try("ashlar user create ann --policy AdministratorAccess --key")
	key := regexp.MustCompile(`AWS_ACCESS_KEY_ID='?([^\s']+)[\s\S]*AWS_SECRET_ACCESS_KEY='?([^\s']+)`).FindStringSubmatch(created)
	if key == nil {
		t.Fatalf("no key in %q, %v", created, err)
	}
	ann := &signed.Client{Endpoint: clients[1].Endpoint, Keys: signed.Keys{AccessKey: key[1], SecretKey: key[2], Region: "us-east-1"}}
	devtest.Eventually(t, bound, func() error { // the feature level takes seconds to rise
		_, err := east.try("ashlar site add other")
		return err
	})
	east.showAtSite("Add the standby")
	east.await("ashlar site status --check", "complete up to", "")
	east.showAtSite("Check it")

	want(ann, signed.Call{Method: "GET", Bucket: "photos", Key: "k"}, "")
	for _, call := range []signed.Call{put, {Method: "DELETE", Bucket: "photos", Key: "k"}, {Method: "PUT", Bucket: "new"},
		{Method: "POST", Bucket: "photos", Key: "k", Query: url.Values{"uploads": {""}}}, {Method: "POST", Bucket: "photos", Query: url.Values{"delete": {""}}},
		{Method: "POST", Bucket: "photos", Query: url.Values{"x-ashlar-bulk": {""}}}, {Method: "PUT", Bucket: "photos", Query: url.Values{"versioning": {""}}},
		{Method: "DELETE", Bucket: "minio", Key: "admin/v3/remove-user", Query: url.Values{"accessKey": {"ann"}}},
	} {
		code := "ReadOnlySite"
		if call.Bucket == "minio" { // it responds in JSON
			code = "403 Forbidden"
		}
		want(ann, call, code)
	}
	west.rejected("ashlar user create bob", "read-only standby")
	west.rejected("ashlar account create acme", "read-only standby")
	want(ann, signed.Call{Method: "GET", Query: url.Values{"x-ashlar-site": {""}}}, "")
	for name, method := range map[string]string{"x-ashlar-site": "POST", "x-ashlar-site-peer": "POST", "x-ashlar-site-report": "GET"} {
		want(ann, signed.Call{Method: method, Query: url.Values{name: {"promote"}}}, "AccessDenied")
	}

	rule := "<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:other::ruled</Bucket></Destination></Rule></ReplicationConfiguration>"
	secret := signed.Call{Method: "PUT", Bucket: "secret", Key: "k", Body: []byte("data")}
	east.run("ashlar bucket create secret && ashlar bucket create ruled --versioning")
	want(clients[0], secret, "")
	west.await("ashlar site verify", " 0 differ", "")
	sum := md5.Sum([]byte(rule))
	_, err = clients[0].Send(t.Context(), signed.Call{Method: "PUT", Bucket: "ruled", Query: url.Values{"replication": {""}}, Body: []byte(rule),
		Header: http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}})
	if err == nil || !strings.Contains(err.Error(), "No target") {
		t.Errorf("a rule with the other site's root key: %v", err)
	}
	want(clients[0], signed.Call{Method: "DELETE", Bucket: "secret", Key: "k"}, "")
	east.run("ashlar bucket delete secret")
	west.await("ashlar site status", "secret-deleted-", "")
	status, _ := west.try("ashlar site status")
	kept := signed.Call{Method: "GET", Bucket: regexp.MustCompile(`secret-deleted-\w+`).FindString(status), Key: "k"}
	want(ann, kept, "AccessDenied")
	want(clients[1], kept, "")

	west.showAtSite("Switch over")
	want(ann, put, "")
	want(clients[0], put, "ReadOnlySite")
	west.await("ashlar site verify --repair", " 0 differ", "")
	east.rejected("ashlar site promote --deletions all", "apply or keep")
	east.await("ashlar audit --action 'site:*'", "site:HandOver", "")

	want(ann, signed.Call{Method: "DELETE", Bucket: "photos", Key: "k"}, "")
	west.await("ashlar site deletions --bucket photos --since 1h --list", "photos/k", "")
	west.await("ashlar site add other --keep-deleted 1m", "still keeps deleted versions", "")
	east.rejected("ashlar site deletions --keep-deleted 1m", "--accept-data-loss")
	east.rejected("ashlar site promote --deletions keep --bucket fotos --accept-data-loss", "Nothing was changed")
	west.rejected("ashlar site deletions --apply --accept-data-loss", "at the standby")
	east.await("ashlar site deletions --apply --accept-data-loss && ashlar site deletions", "keeps 0 deleted", "")

	cut.Store(true)
	east.rejected("ashlar site promote", "With --accept-missing-writes")
	east.showAtSite("The primary is lost")
	for i, c := range []*signed.Client{clients[1], clients[0]} {
		want(c, signed.Call{Method: "PUT", Bucket: "photos", Key: "lock", Body: fmt.Append(nil, "own", i), Header: http.Header{"If-None-Match": {"*"}}}, "")
	}
	cut.Store(false)
	east.await("ashlar site status", "Conflicts", "Activity|Missing")
	id, _, _ := strings.Cut(east.showAtSite("Review conflicts"), " ")
	west.rejected("ashlar site conflicts --choose "+id, "read-only standby")
	east.await("ashlar site conflicts --choose "+id+" && ashlar site conflicts", "0 conflicts", "")
	east.showAtSite("Dissolve the pair")
	west.showAtSite("Dissolve the pair")
	want(ann, put, "")
}
