package undelete

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/cli/risk"
	"ashlar/tools/signed"
)

var histories = flag.Uint64("histories", 40, "the number of seeds of TestRestoreEqualsModel")

var modelKeys = []string{"a", "a/b", "a/b c+%2F", "a/\x01\n\x1b[2J", "b", "b/ü", "c"}

// modelVersion is a version as its writer knows it. serial tells null versions apart.
type modelVersion struct {
	id     string
	serial int
	object modelObject // zero for a delete marker
}

type modelObject struct{ content, note, tag string }

// model has the versions of each key, the oldest first.
type model map[string][]modelVersion

func (m model) current(key string) modelVersion {
	if list := m[key]; len(list) > 0 {
		return list[len(list)-1]
	}
	return modelVersion{}
}

func (m model) has(key string, v modelVersion) bool {
	return slices.ContainsFunc(m[key], func(o modelVersion) bool { return o.serial == v.serial })
}

// changer makes random changes to the bucket and the model.
type changer struct {
	*site
	rand  *rand.Rand
	model model
	// destructive histories also delete by id, suspend versioning, tag and expire versions, and receive replicas.
	destructive, suspended bool
	serial                 int
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func (h *changer) add(key, id string, o modelObject) {
	if id == "" || id == store.NullVersion {
		id = store.NullVersion
		h.remove(key, id)
	}
	h.serial++
	h.model[key] = append(slices.Clip(h.model[key]), modelVersion{id, h.serial, o})
}

func (h *changer) remove(key, id string) {
	h.model[key] = slices.DeleteFunc(slices.Clone(h.model[key]), func(v modelVersion) bool { return v.id == id })
}

func (h *changer) setSuspended(suspended bool) {
	state := store.VersioningEnabled
	h.suspended = suspended
	if suspended {
		state = store.VersioningSuspended
	}
	h.must(h.store.SetVersioning(h.t.Context(), "bucket", state))
}

func (h *changer) change() {
	r := h.rand
	key := pick(r, modelKeys...)
	target, versions := "bucket/"+key, h.model[key]
	switch n := r.IntN(20); {
	case n < 10 || n >= 14 && !h.destructive: // few contents, so that versions are often equal
		o := modelObject{pick(r, "one", "two", "three"), pick(r, "", "n"), pick(r, "", "", "t")}
		header := []string{"X-Amz-Meta-Note", o.note}
		if o.tag != "" {
			header = append(header, "X-Amz-Tagging", "tag="+o.tag)
		}
		h.add(key, h.call("PUT", target, o.content, header...), o)
	case n < 14:
		h.add(key, h.call("DELETE", target, ""), modelObject{})
	case n == 14:
		h.setSuspended(!h.suspended)
	case n == 15 && !h.suspended: // the delete marker of another site, which may be from long ago
		at := time.Now().Add(-pick(r, time.Nanosecond, time.Second, time.Hour))
		id := row.NewVersionID(at)
		h.must(h.store.PutMarkerReplica(h.t.Context(), "bucket", key, "", &store.Replica{ID: id, Modified: at}))
		if h.latestID(key) == id.String() {
			h.add(key, id.String(), modelObject{})
		} else { // below others, where the model could not place it
			h.call("DELETE", target+"?versionId="+id.String(), "")
		}
	case n == 17 && r.IntN(2) == 0:
		h.expireNoncurrent()
	case len(versions) == 0:
	case n == 16:
		if i := r.IntN(len(versions)); versions[i].object.content != "" {
			h.model[key] = slices.Clone(versions)
			h.model[key][i].object.tag = fmt.Sprint("t", h.serial)
			_, err := h.store.SetTags(h.t.Context(), "bucket", key, versions[i].id, map[string]string{"tag": h.model[key][i].object.tag})
			h.must(err)
		}
	default:
		id := pick(r, versions...).id
		h.call("DELETE", target+"?versionId="+id, "")
		h.remove(key, id)
	}
}

// expireNoncurrent lets a lifecycle rule act, and leaves no trace of the rule.
func (h *changer) expireNoncurrent() {
	h.setRule("", "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")
	time.Sleep(72 * time.Hour)
	for range 3 {
		h.must(h.store.Expire(h.t.Context(), time.Minute))
	}
	h.call("DELETE", "bucket?lifecycle", "")
	for key, versions := range h.model {
		h.model[key] = versions[max(len(versions)-1, 0):]
	}
}

// stayQuiet waits until the feed is empty.
func (s *site) stayQuiet() {
	time.Sleep(2 * changes.KeepDefault)
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	s.store.RunFeeds(ctx, nil)
}

// consent runs a restore without any if that would hide objects on a guess, and then chooses a way to continue.
func (h *changer) consent(o RestoreOptions, proven bool) RestoreOptions {
	preview := o
	preview.DryRun = true
	out := h.restore(h.t.Context(), preview)
	if guesses := !proven && out.Keys[Deleted] > 0; !guesses {
		h.must(out.err)
		return o
	}
	h.wantRejected(o, "may have existed")
	o.AcceptRisks = h.rand.IntN(2) == 0
	o.KeepUnproven = !o.AcceptRisks
	return o
}

func (h *changer) latestID(key string) string {
	page, err := h.store.ListVersions(h.t.Context(), store.VersionsRequest{Bucket: "bucket", Prefix: key, Max: 1})
	h.must(err)
	return page.Objects[0].Version
}

// objects reads a bucket as a client does.
func (s *site) objects(bucket string) map[string]modelObject {
	all := map[string]modelObject{}
	for _, key := range modelKeys {
		content, h, err := s.try("GET", bucket+"/"+key, "")
		if signed.HasCode(err, "NoSuchKey") {
			continue
		}
		s.must(err)
		o, err := s.store.HeadObject(s.t.Context(), bucket, key, "")
		s.must(err)
		all[key] = modelObject{content, h.Get("X-Amz-Meta-Note"), o.Tags["tag"]}
	}
	return all
}

var versionInListing = regexp.MustCompile(`<Key>[^<]*</Key><VersionId>[^<]*</VersionId>|<ETag>[^<]*`)

// restoreInterrupted ends each run at a random request, before or after that takes effect, and loses
// some responses. It continues as the command tells. The plan of the outcome is the first with changes.
func (h *changer) restoreInterrupted(o RestoreOptions) outcome {
	defer h.intercept.Store(nil)
	var first Summary
	for {
		ctx, kill := context.WithCancel(h.t.Context())
		var mu sync.Mutex
		left, writesOnly, lost := h.rand.IntN(6), h.rand.IntN(4) > 0, h.rand.IntN(8)
		h.intercept.Store(new(func(r *http.Request) (*http.Response, error) {
			mu.Lock()
			defer mu.Unlock()
			resp, err := h.gateway.RoundTrip(r)
			if isWrite(r) || !writesOnly {
				left--
				if left < 0 {
					kill()
					return nil, context.Canceled
				}
			}
			lost--
			if isWrite(r) && lost%4 == 0 {
				return nil, errors.New("the connection was reset")
			}
			return resp, err
		}))
		out := h.restore(ctx, o)
		killed := ctx.Err() != nil
		kill()
		if first.Began.IsZero() {
			first = out.plan
		}
		if !killed {
			h.must(out.err)
			out.plan = first
			return out
		}
		if !out.plan.Until.IsZero() {
			o.Until = out.plan.Until
		}
	}
}

func TestRestoreEqualsModel(t *testing.T) {
	for seed := range integrationtest.Scaled(t, *histories, 10) {
		if testing.Short() && seed >= 10 {
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) { onSite(t, func(s *site) { playHistory(s, rand.New(rand.NewPCG(seed, 0))) }) })
	}
}

func playHistory(s *site, r *rand.Rand) {
	t, h := s.t, &changer{site: s, rand: r, model: model{}, destructive: r.IntN(3) > 0}
	steps := 10 + r.IntN(50)
	toStep, feedStep := r.IntN(steps), pick(r, 0, 0, 0, r.IntN(steps), steps)
	var to time.Time
	var then model
	for step := range steps {
		if step == feedStep {
			time.Sleep(time.Nanosecond) // the last change took no virtual time
			s.record("bucket")
		}
		time.Sleep(pick(r, 2*time.Nanosecond, time.Microsecond, 300*time.Millisecond, time.Second, time.Minute))
		if step == toStep {
			if r.IntN(3) == 0 {
				s.stayQuiet()
			}
			to, then = time.Now(), maps.Clone(h.model)
		}
		h.change()
	}
	h.setSuspended(false)
	if r.IntN(10) == 0 { // before the bucket was created
		to, then, toStep = to.AddDate(-1, 0, 0), nil, -1
	}
	o := RestoreOptions{To: to, Prefix: pick(r, "", "", "a/", "b"), Into: pick(r, "", "", "other")}
	destination := "bucket"
	if o.Into != "" {
		destination = o.Into
	}
	before, listed := s.objects(destination), s.listing(destination)

	proven := feedStep <= toStep
	o = h.consent(o, proven)
	o.DryRun = true
	preview := s.restore(t.Context(), o)
	s.must(preview.err)
	if s.listing(destination) != listed {
		t.Fatal("a dry run has changed the bucket")
	}
	o.DryRun = false
	out := h.restoreInterrupted(o)
	if proven != (out.Unproven == "") {
		t.Fatalf("the feed began at step %d and the time is step %d, but the result is %+v", feedStep, toStep, out.Summary)
	}

	after := s.objects(destination)
	for _, key := range modelKeys {
		was, previewed := then.current(key), preview.results[key].Type
		want, gone := was.object, was.object.content != "" && !h.model.has(key, was)
		if changed := after[key] != before[key]; changed != (previewed == Restored || previewed == Deleted) {
			t.Errorf("%q went from %v to %v, but the preview said %q", key, before[key], after[key], previewed)
		}
		if hidden := before[key].content != "" && after[key].content == ""; hidden && want.content != "" && !o.AcceptRisks {
			t.Errorf("%q existed at that time, and was hidden without consent", key)
		}
		switch result := out.results[key]; {
		case !strings.HasPrefix(key, o.Prefix):
			want = before[key]
		case o.KeepUnproven && want.content == "" && result.Type == Skipped:
			want = before[key]
		case !proven && h.destructive:
			continue
		case result.Type == Skipped || result.Type == Failed || gone != (result.Type == Impossible):
			t.Errorf("%q is %+v; its version is gone: %t", key, result, gone)
		case gone:
			want = before[key]
		}
		if after[key] != want {
			t.Errorf("%q holds %v, want %v", key, after[key], want)
		}
	}
	restored := s.listing(destination)
	for _, version := range versionInListing.FindAllString(listed, -1) {
		if strings.Count(restored, version) < strings.Count(listed, version) {
			t.Errorf("%s was removed", version)
		}
	}
	s.must(s.restore(t.Context(), o).err)
	if s.listing(destination) != restored {
		t.Error("a second run has added versions")
	}

	if began := out.plan.Began; !began.IsZero() {
		undo := RestoreOptions{Bucket: destination, Prefix: o.Prefix, To: began, Until: out.Ended}
		if o.Into != "" || feedStep == steps {
			undo.Accept = []risk.Risk{risk.UnprovenDeletes}
		}
		h.restoreInterrupted(undo)
	}
	if undone := s.objects(destination); !maps.Equal(undone, before) {
		t.Errorf("after the undo the bucket holds %v, want %v", undone, before)
	}
}
