package undelete

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/store"
	"ashlar/tools/feed"
)

func TestHistoriesOfKeys(t *testing.T) {
	// What is written before, in and after the hour; what is current then, without and with overwrites.
	histories := map[string]string{
		"a||": "aa", "a|-|": "aa", "ab|-----|": "bb", "a-||": "--", "a-|-|": "--", "|-|": "--", "a||-": "--", "a|-|-": "--", "a|-|c": "cc",
		"a|b|": "ba", "a|bc-|": "ca", "a|-b|": "ba", "a|-b-|": "ba", "a|b|c": "cc", "|b|": "bb", "|b-|": "bb", "a-|b|": "bb", "a|ba|": "aa",
	}
	const prefix = "p +%41?ü\x01//../"
	for mode, overwrites := range []bool{false, true} {
		w := newWorld(t, store.VersioningEnabled)
		for h := range 3 {
			w.hour.Store(int64(h))
			w.put(w.g1, "outside", "a--"[h:h+1])
			for history := range histories {
				for _, content := range strings.Split(history, "|")[h] {
					w.put(w.g1, prefix+history, string(content))
				}
			}
		}
		var old []*version
		w.must(w.g1.list(t.Context(), "", func(v *version) error { old = append(old, v); return nil }))
		o, before := hourOne(overwrites), w.listing()
		o.Changes.Prefix, o.DryRun = prefix, true
		foretold := w.run(o)
		if w.listing() != before {
			t.Fatal("a dry run changed the bucket")
		}
		o.DryRun = false
		if done := w.run(o); !maps.Equal(done, foretold) || done["outside"] != (Result{}) {
			t.Errorf("foretold %v, done %v", foretold, done)
		}
		for history, want := range histories {
			w.want(prefix+history, want[mode:mode+1])
		}
		after := w.listing()
		for _, v := range old {
			if !v.marker() && !strings.Contains(after, v.ID) {
				t.Errorf("%+v is gone", v)
			}
		}
		w.run(o)
		if w.listing() != after {
			t.Error("a second run changed the bucket")
		}
	}
}

var large = strings.Repeat("0123456", store.PartBytesMin/7+9)

func TestCopiesAreIntactAndMadeOnce(t *testing.T) {
	w := newWorld(t, "")
	header := []string{"Content-Type", "a/b", "Content-Encoding", "gzip", "X-Amz-Meta-A", "ü", "X-Amz-Tagging", "a%20b=c%2B", "X-Amz-Storage-Class", "STANDARD_IA"}
	contents := map[string]string{"small": "a", "empty": "", "large": large + "a"}
	for key, content := range contents {
		w.put(w.g1, key, content, header...)
	}
	w.must(w.store.SetVersioning(t.Context(), "bucket", store.VersioningEnabled))
	w.hour.Store(1) // the copies fall into the hour too
	w.put(w.g1, "small", "a")
	w.put(w.g1, "empty", "b")
	w.put(w.g1, "large", large+"b", header...)
	first, second := w.run(hourOne(true)), w.run(hourOne(true))
	for key, content := range contents {
		w.want(key, content)
		old, err := w.store.HeadObject(t.Context(), "bucket", key, store.NullVersion)
		w.must(err)
		now, err := w.store.HeadObject(t.Context(), "bucket", key, "")
		w.must(err)
		if first[key].Type != Reverted || second[key].Type != Skipped || !reflect.DeepEqual(old.Attributes, now.Attributes) || (key == "large") != (len(now.PartBytes) == 2) {
			t.Errorf("%v, then %v: %+v, was %+v", first[key], second[key], now, old)
		}
	}
}

func TestWritersWin(t *testing.T) {
	w := newWorld(t, store.VersioningEnabled)
	// Written before, in the hour, and just ahead of each write of the run.
	keys := map[string][]string{
		"deleted": {"a", "-", "c"}, "small": {"a", "b", "c"}, "both": {"a", "b-", "c"}, "large": {large, "b", "c"}, "removed": {"a", "b", "-"},
	}
	for key, writes := range keys {
		w.hour.Store(0)
		w.put(w.g1, key, writes[0])
		w.hour.Store(1)
		for _, content := range writes[1] {
			w.put(w.g1, key, string(content))
		}
	}
	w.reject.Store(new(func(r *http.Request) int {
		key := strings.TrimPrefix(r.URL.Path, "/bucket/")
		if r.Method == "PUT" || r.Method == "DELETE" && r.URL.Query().Has("versionId") {
			w.put(w.g2, key, keys[key][2])
		}
		return 0
	}))
	results := w.run(hourOne(true))
	for key, writes := range keys {
		w.want(key, writes[2])
		if key != "deleted" && results[key].Type != Skipped {
			t.Error(results[key])
		}
	}
	if uploads := w.get("", url.Values{"uploads": {""}}); strings.Contains(uploads, "<Upload>") {
		t.Error(uploads)
	}
}

func TestNullMarkerThatBecomesContent(t *testing.T) {
	w := newWorld(t, store.VersioningEnabled)
	versioning := func(v store.Versioning) { w.must(w.store.SetVersioning(t.Context(), "bucket", v)) }
	w.put(w.g1, "k", "a")
	versioning(store.VersioningSuspended)
	w.hour.Store(1)
	w.put(w.g1, "k", deleted)
	versioning(store.VersioningEnabled)
	w.reject.Store(new(func(r *http.Request) int {
		if r.Method == "DELETE" {
			versioning(store.VersioningSuspended)
			w.put(w.g2, "k", "c")
		}
		return 0
	}))
	w.run(hourOne(false))
	w.want("k", "c")
}

func TestOneKeyFailsAlone(t *testing.T) {
	w := newWorld(t, store.VersioningEnabled)
	w.hour.Store(1)
	for _, key := range []string{"busy", "denied"} {
		w.put(w.g1, key, "a")
		w.put(w.g1, key, deleted)
	}
	var asked atomic.Bool
	w.reject.Store(new(func(r *http.Request) int {
		if r.URL.Path == "/bucket/busy" && asked.Swap(true) {
			return 0
		}
		return map[string]int{"/bucket/busy": 503, "/bucket/denied": 403}[r.URL.Path]
	}))
	if got := w.run(hourOne(false)); got["denied"].Type != Failed {
		t.Error(got)
	}
	w.want("busy", "a")
}

func TestByActorAndGateway(t *testing.T) {
	w := newWorld(t, store.VersioningEnabled)
	w.must(feed.Start(t.Context(), w.g1.client, "bucket", 24*time.Hour, 1000))
	w.hour.Store(1)
	for _, key := range []string{"one", "two", "over"} {
		w.put(w.g1, key, "a")
	}
	w.put(w.g1, "one", deleted)
	w.put(w.g2, "two", deleted)
	w.put(w.g2, "over", "b")
	o := hourOne(true)
	o.Changes.Actor = "nobody"
	if got := w.run(o); len(got) > 0 {
		t.Error(got)
	}
	o.Changes.Actor, o.Changes.Gateway = "root", "g2"
	w.run(o)
	w.want("one", deleted)
	w.want("two", "a")
	w.want("over", "a")
}

func TestRejections(t *testing.T) {
	o := hourOne(false)
	wantRejected := func(w *world, words string) {
		t.Helper()
		if err := run(t.Context(), w.g1, o, nil); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), words) {
			t.Errorf("%v, want %q", err, words)
		}
	}
	wantRejected(newWorld(t, ""), "keeps no versions")
	wantRejected(newWorld(t, store.VersioningSuspended), "suspended")
	w := newWorld(t, store.VersioningEnabled)
	o.Changes.Actor = "root"
	wantRejected(w, "not recorded")
	w.hour.Store(2)
	w.must(feed.Start(t.Context(), w.g1.client, "bucket", 24*time.Hour, 1000))
	wantRejected(w, "does not cover")
}

// The version at which a page ends is deleted before the next page is read.
func TestListingSurvivesItsMarker(t *testing.T) {
	for _, last := range []store.Versioning{store.VersioningEnabled, store.VersioningSuspended} {
		w := newWorld(t, store.VersioningEnabled)
		for i := range 6 { // pages have three versions
			versioning := store.VersioningEnabled
			if i == 3 {
				versioning = last
			}
			w.must(w.store.SetVersioning(t.Context(), "bucket", versioning))
			w.put(w.g1, "k", "content")
		}
		listed := 0
		w.must(w.g1.list(t.Context(), "", func(v *version) error {
			listed++
			if listed == 3 || last == store.VersioningEnabled {
				_, err := w.g2.do(t.Context(), v.call("DELETE"), nil)
				w.must(err)
			}
			return nil
		}))
		if listed != 6 {
			t.Errorf("versioning %s: %d of 6 versions are listed", last, listed)
		}
	}
}
