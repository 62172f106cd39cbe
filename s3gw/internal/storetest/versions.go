package storetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/store"
)

// VersionModel is what a bucket should hold: under each key its versions, the
// newest first.
type VersionModel struct {
	state store.Versioning
	Keys  map[string][]ModelVersion
}

type ModelVersion struct {
	id, content string
	marker      bool
	tags        string
}

// add puts a version on top by S3's rules: without versioning enabled it is the
// null version and replaces the one that is there.
func (m *VersionModel) add(key string, v ModelVersion) {
	if v.id == store.NullVersion {
		m.Keys[key] = slices.DeleteFunc(m.Keys[key], func(o ModelVersion) bool { return o.id == store.NullVersion })
	}
	m.Keys[key] = append([]ModelVersion{v}, m.Keys[key]...)
}

func (m *VersionModel) remove(key, id string) {
	m.Keys[key] = slices.DeleteFunc(m.Keys[key], func(o ModelVersion) bool { return o.id == id })
}

// lines prints the whole bucket in the order of ListVersions.
func (m *VersionModel) lines() (all, live []string) {
	var keys []string
	for k, list := range m.Keys {
		if len(list) > 0 {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	for _, k := range keys {
		for i, v := range m.Keys[k] {
			all = append(all, fmt.Sprintf("%s %s %t %t %d", k, v.id, v.marker, i == 0, len(v.content)))
		}
		if !m.Keys[k][0].marker {
			live = append(live, k)
		}
	}
	return all, live
}

var versionKeys = []string{"a", "a/b", "a/c", "b/x/1", "b/x/2", "c"}

func (m *VersionModel) Step(t *rapid.T, r *Rig, s *store.Store) {
	key := rapid.SampledFrom(versionKeys).Draw(t, "key")
	switch rapid.SampledFrom([]string{"put", "put", "put", "delete", "delete version", "state", "tags"}).Draw(t, "op") {
	case "put":
		content := strings.Repeat("x", rapid.IntRange(0, 9).Draw(t, "size"))
		o, err := s.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Owner: "me"}, Body([]byte(content)))
		Want(t, err, nil)
		if (o.Version != "") != (m.state == store.VersioningEnabled) {
			t.Fatalf("put in state %q returns version %q", m.state, o.Version)
		}
		if o.Version == "" {
			o.Version = store.NullVersion
		}
		m.add(key, ModelVersion{id: o.Version, content: content})
	case "delete":
		m.delete(t, r, s, key)
	case "delete version":
		id := m.pick(t, key)
		_, err := s.DeleteObject(r.Ctx, "b", key, id, "me", store.Conditions{})
		Want(t, err, nil)
		m.remove(key, id)
	case "state":
		m.state = rapid.SampledFrom([]store.Versioning{store.VersioningEnabled, store.VersioningSuspended}).Draw(t, "state")
		Want(t, s.SetVersioning(r.Ctx, "b", m.state), nil)
	case "tags":
		id := m.pick(t, key)
		_, err := s.SetTags(r.Ctx, "b", key, id, map[string]string{"k": id})
		i := slices.IndexFunc(m.Keys[key], func(v ModelVersion) bool { return v.id == id })
		switch {
		case i < 0:
			Want(t, err, store.ErrNoSuchVersion)
		case m.Keys[key][i].marker:
			Want(t, err, store.ErrDeleteMarker)
		default:
			Want(t, err, nil)
			m.Keys[key][i].tags = id
		}
	}
}

func (m *VersionModel) delete(t *rapid.T, r *Rig, s *store.Store, key string) {
	d, err := s.DeleteObject(r.Ctx, "b", key, "", "me", store.Conditions{})
	Want(t, err, nil)
	if m.state == "" {
		m.remove(key, store.NullVersion)
		if d != (store.Deleted{}) {
			t.Fatalf("delete without versions says %+v", d)
		}
		return
	}
	if !d.Marker || (d.Version == store.NullVersion) != (m.state == store.VersioningSuspended) {
		t.Fatalf("delete in state %s says %+v", m.state, d)
	}
	m.add(key, ModelVersion{id: d.Version, marker: true})
}

// pick draws a version of the key, or one that is not there.
func (m *VersionModel) pick(t *rapid.T, key string) string {
	ids := []string{store.NullVersion, strings.Repeat("0", 32)}
	for _, v := range m.Keys[key] {
		ids = append(ids, v.id)
	}
	return rapid.SampledFrom(ids).Draw(t, "version")
}

// Compare reads everything back, in pages of random size.
func (m *VersionModel) Compare(t *rapid.T, r *Rig, s *store.Store) {
	all, live := m.lines()
	var got []string
	req := store.VersionsRequest{Bucket: "b", Max: rapid.IntRange(1, 5).Draw(t, "page")}
	for {
		p, err := s.ListVersions(r.Ctx, req)
		Want(t, err, nil)
		for _, o := range p.Objects {
			got = append(got, fmt.Sprintf("%s %s %t %t %d", o.Key, o.Version, o.DeleteMarker, o.Latest, o.Bytes))
		}
		if !p.Truncated {
			break
		}
		req.KeyAfter, req.VersionAfter = p.LastKey, p.LastVersion
	}
	if !slices.Equal(got, all) {
		t.Fatalf("versions:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(all, "\n"))
	}
	prefixes := map[string]bool{}
	for _, k := range live {
		if dir, _, ok := strings.Cut(k, "/"); ok {
			prefixes[dir+"/"] = true
		}
	}
	page, err := s.ListObjects(r.Ctx, store.ListRequest{Bucket: "b", Delimiter: "/", Max: 100})
	Want(t, err, nil)
	if len(page.Prefixes) != len(prefixes) || len(page.Objects)+len(prefixes) > len(live) && len(live) > 0 {
		t.Fatalf("prefixes %v and %d objects, want %v of %v", page.Prefixes, len(page.Objects), prefixes, live)
	}
	for key, list := range m.Keys {
		for i, v := range list {
			m.compareOne(t, r, s, key, i, v)
		}
	}
	m.compareUsage(t, r, s)
}

func (m *VersionModel) compareOne(t *rapid.T, r *Rig, s *store.Store, key string, at int, v ModelVersion) {
	asked := []string{v.id}
	if at == 0 {
		asked = append(asked, "")
	}
	for _, id := range asked {
		o, err := s.HeadObject(r.Ctx, "b", key, id)
		var marker *store.MarkerError
		if v.marker {
			if !errors.As(err, &marker) || marker.Version != v.id || marker.Named != (id != "") {
				t.Fatalf("head of marker %s %q: %v", key, id, err)
			}
			continue
		}
		Want(t, err, nil)
		if o.Tags["k"] != v.tags || r.Content(t, &o, 0, o.Bytes) != v.content {
			t.Fatalf("%s %q is not what was written", key, id)
		}
	}
}

func (m *VersionModel) compareUsage(t *rapid.T, r *Rig, s *store.Store) {
	var u store.Usage
	for _, list := range m.Keys {
		for i, v := range list {
			if i == 0 && !v.marker {
				u.Objects++
				u.Bytes += int64(len(v.content))
			} else {
				u.Others++
				u.OtherBytes += int64(len(v.content))
			}
		}
	}
	got, err := s.BucketUsage(r.Ctx, "b")
	Want(t, err, nil)
	if got != u {
		t.Fatalf("usage %+v, want %+v", got, u)
	}
	r.Audit(t)
}

// Empty deletes every version; only then the bucket can go.
func (m *VersionModel) Empty(t *rapid.T, r *Rig) {
	if all, _ := m.lines(); len(all) > 0 {
		Want(t, r.DeleteBucket(r.Ctx, "b"), store.ErrBucketNotEmpty)
	}
	for key, list := range m.Keys {
		for _, v := range list {
			_, err := r.DeleteObject(r.Ctx, "b", key, v.id, "me", store.Conditions{})
			Want(t, err, nil)
		}
	}
	Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
	for kind, n := range r.Census(t) {
		if kind != trash.Kind {
			t.Fatalf("%d rows of kind %c outlive their bucket", n, kind)
		}
	}
}
