package undelete

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/tools/signed/signedtest"
)

// withStandby makes the site a primary whose report of deletions has these lines. Without any, it never responds.
func (s *site) withStandby(lines *[]replication.SiteLine) {
	gateway := s.gateway.Handler
	s.gateway = signedtest.Transport{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has(replication.SiteReportSubresource) {
			w.Header().Set(s3.HasStandby, "true")
			gateway.ServeHTTP(w, r)
			return
		}
		if len(*lines) == 0 {
			<-r.Context().Done()
		}
		w.Header().Set("Content-Type", "application/x-ndjson")
		for _, line := range *lines {
			s.must(json.NewEncoder(w).Encode(line))
		}
	})}
	s.client.HTTP.Transport = s.gateway
}

func TestWhatTheStandbyKeepsIsNamed(t *testing.T) {
	for _, withFeed := range []bool{false, true} {
		onSite(t, func(s *site) {
			if withFeed {
				s.record("bucket")
			}
			var lines []replication.SiteLine
			write := func(key string) store.Object {
				moment()
				o, err := s.store.HeadObject(s.t.Context(), "bucket", key, s.call("PUT", "bucket/"+key, "content"))
				s.must(err)
				return o
			}
			destroy := func(o store.Object, keptAs string) {
				s.call("DELETE", "bucket/"+o.Key+"?versionId="+o.Version, "")
				lines = append(lines, replication.SiteLine{Deletion: &replication.Deletion{Key: o.Key, Version: keptAs, Modified: o.Modified, ETag: o.ETag, Deleted: time.Now(), Until: time.Now().Add(time.Hour)}})
			}
			s.must(s.store.SetVersioning(s.t.Context(), "bucket", store.VersioningSuspended))
			null := write("null")
			s.must(s.store.SetVersioning(s.t.Context(), "bucket", store.VersioningEnabled))
			versions := []store.Object{write("k"), write("k"), write("k"), write("intact")}
			another := write("intact")
			early := write("k")
			destroy(early, early.Version) // the standby lists it, because the deletion arrives late
			o := RestoreOptions{To: moment()}
			for _, v := range append(versions, write("k")) {
				destroy(v, v.Version)
			}
			destroy(null, another.Version)
			lines = append(lines, replication.SiteLine{End: true})
			if note := AtStandby(s.t.Context(), s.client, "bucket", "", o.To); note != "" {
				t.Errorf("without a standby: %s", note)
			}

			s.withStandby(&lines)
			out := s.restoreTo(o, "k", Impossible, "null", Impossible)
			if out.results["k"].StandbyVersion != versions[2].Version || out.results["null"].StandbyVersion != another.Version || !strings.Contains(out.Standby, "still has 2 versions") {
				t.Errorf("with a feed: %t: %+v", withFeed, out)
			}
			if note := AtStandby(s.t.Context(), s.client, "bucket", "k", o.To); !strings.Contains(note, "still has 4 versions") {
				t.Error(note)
			}
			for _, lines = range [][]replication.SiteLine{{{Error: "the link is down"}}, lines[:1], nil} {
				began := time.Now()
				if out := s.restore(s.t.Context(), o); out.err != nil || !strings.Contains(out.Standby, "may still have") {
					t.Errorf("after %v: %+v", lines, out)
				}
				if took := time.Since(began); took > standbyWaitMax+undoMargin {
					t.Errorf("after %v: the restore takes %v", lines, took)
				}
			}
		})
	}
}
