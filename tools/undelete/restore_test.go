package undelete

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/risk"
)

func contentMD5(body string) string {
	sum := md5.Sum([]byte(body))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (s *site) setRule(prefix, action string) {
	doc := "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>" + prefix + "</Prefix></Filter>" + action + "</Rule></LifecycleConfiguration>"
	s.call("PUT", "bucket?lifecycle", doc, "Content-MD5", contentMD5(doc))
}

// wantRejected requires that neither bucket changes.
func (s *site) wantRejected(o RestoreOptions, cause string) {
	s.t.Helper()
	before := s.listing("bucket") + s.listing("other")
	if err := s.restore(s.t.Context(), o).err; !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), cause) {
		s.t.Errorf("got %v, want a rejection with %q", err, cause)
	}
	if s.listing("bucket")+s.listing("other") != before {
		s.t.Error("a rejected restore has changed a bucket")
	}
}

// wantRisks checks that a plan needs consent to each of these risks, and to no other.
func (s *site) wantRisks(o RestoreOptions, risks ...risk.Risk) {
	s.t.Helper()
	for _, withheld := range risks {
		all := []risk.Risk{risk.UnprovenDeletes, risk.YoungerBucket, risk.Expiry, risk.OlderGateways, risk.LackOfSpace, risk.NonemptyDestination}
		o.Accept = slices.DeleteFunc(all, func(r risk.Risk) bool { return r == withheld })
		s.wantRejected(o, "continue with "+withheld.Flag())
	}
	o.Accept, o.DryRun = risks, true
	s.must(s.restore(s.t.Context(), o).err)
	o.Accept, o.AcceptRisks = nil, true
	s.must(s.restore(s.t.Context(), o).err)
}

// upload starts a multipart upload, and returns the function that completes it.
func (s *site) upload(target string, parts []string, header ...string) (complete func()) {
	text, _, err := s.try("POST", target+"?uploads", "", header...)
	s.must(err)
	target += "?uploadId=" + regexp.MustCompile(`<UploadId>(\w+)`).FindStringSubmatch(text)[1]
	list := "<CompleteMultipartUpload>"
	for i, part := range parts {
		sum := store.NewHash("SHA256")
		io.WriteString(sum, part)
		checksum := base64.StdEncoding.EncodeToString(sum.Sum(nil))
		_, h, err := s.try("PUT", fmt.Sprint(target, "&partNumber=", i+1), part, "X-Amz-Checksum-Sha256", checksum)
		s.must(err)
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag><ChecksumSHA256>%s</ChecksumSHA256></Part>", i+1, h.Get("ETag"), checksum)
	}
	return func() { s.call("POST", target, list+"</CompleteMultipartUpload>") }
}

func TestRestoreKeepsAttributes(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	onSiteInRealTime(t, func(s *site) {
		s.call("DELETE", "bucket?ownershipControls", "")
		s.call("DELETE", "bucket?publicAccessBlock", "")
		header := []string{"Content-Type", "text/x", "Cache-Control", "no-cache", "X-Amz-Meta-A", "b c", "X-Amz-Tagging", "k=v%20w", "X-Amz-Acl", "public-read",
			"X-Amz-Website-Redirect-Location", "/x", "X-Amz-Storage-Class", "REDUCED_REDUNDANCY"}
		large := strings.Repeat("x", store.PartBytesMin+1)
		s.call("PUT", "bucket/single", large+"tail", header...)
		s.upload("bucket/parts", []string{large, "tail"}, append(header, "X-Amz-Checksum-Algorithm", "SHA256")...)()
		unfinished := s.upload("bucket/unfinished", []string{"x"}, "X-Amz-Checksum-Algorithm", "SHA256")
		describe := func(key string) string {
			o, err := s.store.HeadObject(s.t.Context(), "bucket", key, "")
			s.must(err)
			return fmt.Sprint(o.Attributes, o.Checksum.Algorithm, len(o.PartBytes), s.read("bucket/"+key+"?acl"), contentMD5(s.read("bucket/"+key)))
		}
		single, parts, to := describe("single"), describe("parts"), moment()
		s.call("PUT", "bucket/single", "damaged")
		s.call("DELETE", "bucket/parts", "")
		unfinished()
		s.restoreTo(RestoreOptions{To: to, AcceptRisks: true}, "single", Restored, "parts", Restored, "unfinished", Deleted)
		for key, want := range map[string]string{"single": single, "parts": parts} {
			if got := describe(key); got != want {
				t.Errorf("%s is\n%s, want\n%s", key, got, want)
			}
		}
		s.restoreTo(RestoreOptions{To: to}) // the copy in parts has another ETag
		s.restoreTo(RestoreOptions{To: to, Into: "other", Prefix: "single"}, "single", Restored)
		if strings.Contains(s.read("other/single?acl"), "AllUsers") {
			t.Error("the copy in another bucket is public")
		}
	})
}

func TestRestoreNamesWhatIsImpossible(t *testing.T) {
	onSite(t, func(s *site) {
		key := strings.Repeat("k", 32)
		sseC := []string{encryption + "-Customer-Algorithm", "AES256", encryption + "-Customer-Key", base64.StdEncoding.EncodeToString([]byte(key)),
			encryption + "-Customer-Key-Md5", contentMD5(key)}
		s.record("bucket")
		s.call("PUT", "bucket/tmp/expired", "older")
		s.call("PUT", "bucket/tmp/expired", "good")
		s.call("PUT", "bucket/sealed", "good", sseC...)
		s.call("PUT", "bucket/sealed-untouched", "good", sseC...)
		s.call("PUT", "bucket/ransom", "good")
		purged := s.call("PUT", "bucket/purged", "good")
		to := moment()
		s.call("PUT", "bucket/tmp/expired", "evil")
		s.call("PUT", "bucket/sealed", "evil")
		s.call("PUT", "bucket/ransom", "evil", sseC...)
		s.call("DELETE", "bucket/purged?versionId="+purged, "")
		s.setRule("tmp/", "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")
		time.Sleep(72 * time.Hour)
		for range 3 {
			s.must(s.store.Expire(s.t.Context(), time.Minute))
		}
		out := s.restoreTo(RestoreOptions{To: to}, "tmp/expired", Impossible, "sealed", Impossible, "purged", Impossible, "ransom", Restored)
		for key, cause := range map[string]string{"tmp/expired": "a lifecycle rule", "sealed": "SSE-C", "purged": "DeleteObject by arn:"} {
			if !strings.Contains(out.results[key].Reason, cause) {
				t.Errorf("%+v does not name %q", out.results[key], cause)
			}
		}
		s.want("bucket/ransom", "good")
		// A history that begins later still names what it can.
		if out := s.restoreTo(RestoreOptions{To: to.Add(-time.Hour), Prefix: "purged"}); !strings.Contains(out.Unproven, "does not reach back") {
			t.Errorf("the result is %+v", out.Summary)
		}
	})
}

func TestPartialHistoryNamesRemovals(t *testing.T) {
	onSite(t, func(s *site) {
		s.call("PUT", "bucket/k", "older")
		moment()
		id, to := s.call("PUT", "bucket/k", "good"), moment()
		s.record("bucket")
		s.call("DELETE", "bucket/k?versionId="+id, "")
		if s.restoreTo(RestoreOptions{To: to}, "k", Impossible).Unproven == "" {
			t.Error("the result is proven")
		}
	})
}

func TestRestoreGuards(t *testing.T) {
	onSite(t, func(s *site) {
		s.call("PUT", "bucket/k", "good")
		s.call("PUT", "other/foreign", "kept")
		s.call("PUT", "plain", "")
		o := RestoreOptions{To: moment()}
		s.call("PUT", "bucket/k", "evil")

		s.wantRejected(RestoreOptions{To: time.Now().Add(time.Minute)}, "in the future")
		s.wantRejected(RestoreOptions{To: o.To, Bucket: "plain"}, "keeps no versions")
		s.wantRejected(RestoreOptions{To: o.To, Into: "plain", AcceptRisks: true}, "is not enabled")
		s.wantRejected(RestoreOptions{To: o.To, Into: "other"}, "has other objects")
		s.wantRisks(RestoreOptions{To: o.To, Into: "other"}, risk.NonemptyDestination, risk.UnprovenDeletes)
		s.wantRejected(RestoreOptions{To: o.To, Into: "other", DryRun: true}, "has other objects")
		s.restoreTo(RestoreOptions{To: o.To, Into: "other", AcceptRisks: true}, "k", Restored, "foreign", Deleted)

		s.must(s.store.SetVersioning(s.t.Context(), "bucket", store.VersioningSuspended))
		s.wantRejected(o, "is suspended")
		s.restoreTo(RestoreOptions{To: o.To, Into: "other"})
		s.must(s.store.SetVersioning(s.t.Context(), "bucket", store.VersioningEnabled))

		current := s.gateway
		s.gateway.Handler = olderGateway(current.Handler)
		s.wantRejected(o, "version 4 or older")
		s.wantRisks(o, risk.OlderGateways)
		s.gateway = current

		s.must(s.store.SetQuota(s.t.Context(), "bucket", store.Quota{Bytes: 10}))
		s.wantRejected(o, "raise the quota")
		s.wantRisks(o, risk.LackOfSpace)
		s.must(s.store.SetQuota(s.t.Context(), "bucket", store.Quota{}))

		s.setRule("", "<Expiration><Date>1999-01-01T00:00:00Z</Date></Expiration>")
		s.wantRejected(o, "date in the past")
		s.wantRisks(o, risk.Expiry)
		const keep = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>%d</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
		s.setRule("k", fmt.Sprintf(keep, 1))
		s.wantRejected(o, "keeps 1 noncurrent version")
		s.wantRisks(o, risk.Expiry)
		o.DryRun = true
		s.setRule("x", fmt.Sprintf(keep, 1))
		s.restoreTo(o, "k", Restored)
		s.setRule("k", fmt.Sprintf(keep, 2))
		s.restoreTo(o, "k", Restored)
		s.setRule("k", "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>")
		if warnings := s.restoreTo(o, "k", Restored).Warnings; len(warnings) != 1 {
			t.Errorf("the warnings are %q", warnings)
		}
	})
}

func TestGuessesNameTheirCause(t *testing.T) {
	onSite(t, func(s *site) {
		to := moment()
		s.call("PUT", "bucket/k", "content")
		s.wantRejected(RestoreOptions{To: to}, "hides 1 object that may have existed at that time: bucket bucket has no change feed")
		s.restoreTo(RestoreOptions{To: to, Accept: []risk.Risk{risk.UnprovenDeletes}, DryRun: true}, "k", Deleted)
		s.wantRejected(RestoreOptions{To: to.AddDate(-1, 0, 0), Accept: []risk.Risk{risk.UnprovenDeletes}}, "was created only at")
		s.setRule("k", "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>")
		s.wantRejected(RestoreOptions{To: to, Accept: []risk.Risk{risk.UnprovenDeletes}}, "destroys hidden ones after 3 days")
		s.wantRisks(RestoreOptions{To: to.AddDate(-1, 0, 0)}, risk.UnprovenDeletes, risk.YoungerBucket, risk.Expiry)
		s.restoreTo(RestoreOptions{To: to, KeepUnproven: true, AcceptRisks: true}, "k", Skipped)
		if plan := s.restoreTo(RestoreOptions{To: to, AcceptRisks: true}, "k", Deleted).plan; !strings.Contains(fmt.Sprint(plan.Warnings), "may have existed") {
			t.Errorf("the plan is %+v", plan)
		}
	})
}

func TestOneContradictionMakesEveryDeleteAGuess(t *testing.T) {
	onSite(t, func(s *site) {
		s.record("bucket")
		to := moment()
		time.Sleep(time.Second) // a listing has whole seconds
		for _, key := range []string{"a", "unrecorded", "z"} {
			s.call("PUT", "bucket/"+key, "content")
		}
		s.intercept.Store(new(func(r *http.Request) (*http.Response, error) {
			resp, err := s.gateway.RoundTrip(r)
			if err != nil {
				return nil, err
			}
			defer resp.Body.Close()
			text, err := io.ReadAll(resp.Body)
			text = regexp.MustCompile(`.*"key":"unrecorded".*\n`).ReplaceAll(text, nil) // a line of the change feed
			resp.Body = io.NopCloser(bytes.NewReader(text))
			return resp, err
		}))
		s.wantRejected(RestoreOptions{To: to}, `hides 3 objects that may have existed at that time: the change feed lacks the last write of "unrecorded"`)
		s.restoreTo(RestoreOptions{To: to, KeepUnproven: true}, "a", Skipped, "unrecorded", Skipped, "z", Skipped)
	})
}

func TestRestoreWithFewPermissions(t *testing.T) {
	onSite(t, func(s *site) {
		s.record("bucket")
		s.call("PUT", "bucket/k", "good")
		s.call("PUT", "bucket/secret", "good")
		o := RestoreOptions{To: moment()}
		s.call("DELETE", "bucket/k", "")
		s.call("DELETE", "bucket/secret", "")
		policy := `{"Version":"2012-10-17","Statement":[
			{"Effect":"Deny","Principal":"*","Action":["s3:GetLifecycleConfiguration","s3:GetBucketOwnershipControls","ashlar:GetBucketChanges"],"Resource":"arn:aws:s3:::bucket"},
			{"Effect":"Deny","Principal":"*","Action":"s3:GetObjectVersion","Resource":"arn:aws:s3:::bucket/secret"}]}`
		s.call("PUT", "bucket?policy", policy)
		s.wantRejected(o, "s3:GetLifecycleConfiguration")
		s.wantRisks(o, risk.Expiry)
		o.AcceptRisks = true
		if out := s.restoreTo(o, "k", Restored, "secret", Failed); !strings.Contains(out.Unproven, "ashlar:GetBucketChanges") || len(out.Warnings) != 2 {
			t.Errorf("the result is %+v", out.Summary)
		}
	})
}

func TestClientsWinAgainstRestore(t *testing.T) {
	onSite(t, func(s *site) {
		for _, key := range []string{"overwritten", "deleted", "quiet"} {
			s.call("PUT", "bucket/"+key, "good")
		}
		o := RestoreOptions{To: moment(), AcceptRisks: true}
		for _, key := range []string{"overwritten", "created", "quiet"} {
			s.call("PUT", "bucket/"+key, "evil")
		}
		s.call("DELETE", "bucket/deleted", "")
		contested := []string{"overwritten", "deleted", "created"}
		o.Planned = func(Summary) error {
			time.Sleep(time.Second)
			for _, key := range contested {
				s.call("PUT", "bucket/"+key, "client")
			}
			return nil
		}
		first := s.restoreTo(o, "overwritten", Skipped, "deleted", Skipped, "created", Skipped, "quiet", Restored)
		s.restoreTo(RestoreOptions{To: o.To, Until: first.Until}, "overwritten", Skipped, "deleted", Skipped, "created", Skipped)
		for _, key := range contested {
			s.want("bucket/"+key, "client")
		}
	})
}

// With suspended versioning, each kind of write would replace the null version.
func TestRestoreNeverReplacesNullVersion(t *testing.T) {
	t.Parallel()
	for name, then := range map[string][]string{"marker": nil, "copy": {"good"}, "parts": {strings.Repeat("x", store.PartBytesMin), "x"}} {
		t.Run(name, func(t *testing.T) {
			onSiteInRealTime(t, func(s *site) {
				if then != nil {
					s.upload("bucket/k", then, "X-Amz-Checksum-Algorithm", "SHA256")()
				}
				suspend := func(Summary) error { return s.store.SetVersioning(s.t.Context(), "bucket", store.VersioningSuspended) }
				o := RestoreOptions{To: moment(), Planned: suspend, AcceptRisks: true}
				s.must(suspend(Summary{}))
				s.call("PUT", "bucket/k", "only copy")
				s.must(s.store.SetVersioning(s.t.Context(), "bucket", store.VersioningEnabled))
				if err := s.restore(s.t.Context(), o).err; !errors.Is(err, errSuspended) {
					t.Errorf("got %v", err)
				}
				s.want("bucket/k?versionId=null", "only copy")
			})
		})
	}
}

func TestRestoreStopsWhenNothingSucceeds(t *testing.T) {
	onSite(t, func(s *site) {
		to := moment()
		for i := range 2 * unavailableMax {
			s.call("PUT", fmt.Sprint("bucket/", i), "")
		}
		s.intercept.Store(new(func(r *http.Request) (*http.Response, error) {
			if isWrite(r) {
				return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: http.NoBody}, nil
			}
			return s.gateway.RoundTrip(r)
		}))
		if out := s.restore(s.t.Context(), RestoreOptions{To: to, AcceptRisks: true}); out.err == nil || out.Keys[Deleted] != 0 || out.Keys[Failed] >= unavailableMax {
			t.Errorf("got %v and %v", out.Keys, out.err)
		}
	})
}

func TestSorter(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	s, r := newSorter[*evidence](200), rand.New(rand.NewPCG(1, 1))
	defer s.close()
	var want, got []evidence
	for i := range 1000 {
		want = append(want, evidence{Key: fmt.Sprint(r.IntN(50)), Versions: i})
		if i%3 == 1 { // the first record lacks these types
			want[i].Removals = []removal{{Version: &version{ID: fmt.Sprint(i)}}}
		}
		if err := s.add(new(want[i])); err != nil {
			t.Fatal(err)
		}
	}
	slices.SortStableFunc(want, func(a, b evidence) int { return strings.Compare(a.Key, b.Key) })
	err := s.each(func(e *evidence) error {
		got = append(got, *e)
		return nil
	})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the records are not in stable order: %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("%d files have a name", len(left))
	}
}

// The other site may have made the change before the time, however late it has arrived.
func TestRestoreAcrossArrivalsIsUnproven(t *testing.T) {
	onSite(t, func(s *site) {
		s.record("bucket")
		s.call("PUT", "bucket/k", "old")
		lagging := moment()
		arriving := store.CallOptions{Origin: &store.Origin{Operation: store.OperationSite}}
		_, err := s.store.With(arriving).DeleteObject(s.t.Context(), "bucket", "k", "", "", store.Conditions{})
		s.must(err)
		promoted := moment()
		if out := s.restoreTo(RestoreOptions{To: lagging}, "k", Restored); !strings.Contains(out.Unproven, "the other site") {
			s.t.Errorf("a time before the arrival is unproven because of %q", out.Unproven)
		}
		if out := s.restore(s.t.Context(), RestoreOptions{To: promoted}); out.err != nil || out.Unproven != "" {
			s.t.Errorf("a time after the arrival: %q, %v", out.Unproven, out.err)
		}
	})
}
