//go:build integration

package linear

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/s3gw/changes"
	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/feed"
	"ashlar/tools/signed"
)

// site is one of two clusters that replicate to one another.
type site struct {
	*dev.Processes
	link    *siteLink // to it
	writers []*S3
	client  *signed.Client
	nemesis *Nemesis
	replay  replay
}

func clientOf(p *dev.Processes) *signed.Client {
	return &signed.Client{Endpoint: p.S3(), Keys: signed.Keys{AccessKey: p.Config().AccessKey, SecretKey: p.Config().SecretKey, Region: region}}
}

type versionName struct{ key, id string }

// replay is a map that knows nothing but the feed.
type replay struct {
	versions                     map[versionName]*changes.Version
	position                     string
	changes, snapshots, unfitted int // unfitted edits did not find what they say was there
}

func (r *replay) apply(kind string, text []byte) error {
	var l changes.Line
	if err := json.Unmarshal(text, &l); err != nil {
		return err
	}
	r.position = cmp.Or(l.Position, r.position)
	switch kind {
	case changes.SnapshotBegin:
		r.versions = map[versionName]*changes.Version{}
		r.snapshots++
	case changes.Object:
		l.Versions = []changes.Edit{{After: l.Object}}
	case changes.Change:
		r.changes++
	}
	for _, e := range l.Versions {
		name := versionName{l.Key, cmp.Or(e.Before, e.After).ID}
		if !reflect.DeepEqual(r.versions[name], e.Before) {
			r.unfitted++
		}
		r.versions[name] = e.After
		if e.After == nil {
			delete(r.versions, name)
		}
	}
	return nil
}

func (s *site) readFeed(ctx context.Context, follow bool) error {
	return feed.Read(ctx, s.client, Bucket, changes.Request{From: s.replay.position, Follow: follow}, func(error) {}, s.replay.apply)
}

// follow replays the feed, from the empty bucket on, until stop is called.
func (s *site) follow(t *testing.T) (stop func()) {
	devtest.Eventually(t, time.Minute, func() error {
		s.replay = replay{}
		if err := feed.Start(t.Context(), s.client, Bucket, changes.KeepDefault, changes.KeepChangesDefault); err != nil {
			return err
		}
		return s.readFeed(t.Context(), false)
	})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			if err := s.readFeed(ctx, true); ctx.Err() == nil && !signed.Transient(err) {
				t.Errorf("the feed ended: %v", err)
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func (s *site) must(t *testing.T, method, query, body string) (a answer) {
	t.Helper()
	devtest.Eventually(t, time.Minute, func() (err error) {
		if a, err = s.writers[0].call(t.Context(), method, "/"+Bucket, query, []byte(body)); err == nil && a.status != 200 {
			err = fmt.Errorf("%s ?%s: %d %s", method, query, a.status, a.body)
		}
		return err
	})
	return a
}

// listedVersion is what a listing says of a version. A delete marker has no ETag.
type listedVersion struct {
	ETag     string
	Size     uint64
	IsLatest bool
}

func (s *site) list(t *testing.T) (all map[versionName]listedVersion, twice int) {
	all = map[versionName]listedVersion{}
	for query := "versions"; ; {
		var page struct {
			IsTruncated           bool
			NextKeyMarker         string
			NextVersion           string `xml:"NextVersionIdMarker"`
			Version, DeleteMarker []struct {
				Key string
				ID  string `xml:"VersionId"`
				listedVersion
			}
		}
		if err := xml.Unmarshal(s.must(t, "GET", query, "").body, &page); err != nil {
			t.Fatal(err)
		}
		for _, v := range slices.Concat(page.Version, page.DeleteMarker) {
			if _, seen := all[versionName{v.Key, v.ID}]; seen {
				twice++
			}
			v.ETag = strings.Trim(v.ETag, `"`)
			all[versionName{v.Key, v.ID}] = v.listedVersion
		}
		if !page.IsTruncated {
			return all, twice
		}
		query = "versions&key-marker=" + page.NextKeyMarker + "&version-id-marker=" + page.NextVersion
	}
}

func (s *site) upToDate(ctx context.Context) error {
	return s.client.Lines(ctx, Bucket, url.Values{replicator.SubresourceStatus: {""}}, func(line []byte) error {
		var list []replicator.Status
		if err := json.Unmarshal(line, &list); err != nil || list[0].State != replicator.StateCurrent || list[0].LagObjects != 0 {
			return fmt.Errorf("replication: %s", line)
		}
		return nil
	})
}

// verify is `ashlar replication verify --deep`.
func (s *site) verify(t *testing.T) (summary replicator.Finding) {
	query := url.Values{replicator.SubresourceVerify: {""}, "deep": {"true"}}
	err := s.client.Lines(t.Context(), Bucket, query, func(line []byte) error {
		var f replicator.Finding
		err := json.Unmarshal(line, &f)
		if f.Type == replicator.Summary {
			summary = f
		} else if f.Key != "" {
			t.Logf("verify: %s", line)
		}
		return err
	})
	if err != nil || summary.Error != "" || summary.Versions == 0 {
		t.Fatalf("verify: %+v, %v", summary, err)
	}
	return summary
}
