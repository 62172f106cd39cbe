package store

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// If-Match is compared with the version that is named, wherever that lies. Only "*" matches a delete marker.
func TestConditionalDeleteOfAVersion(t *testing.T) {
	for target := range 4 {
		for _, like := range []int{0, 1, 2, 3, -1} {
			r := newRig(t)
			want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
			r.put(t, "b", "k", "old")
			r.put(t, "b", "k", "hidden")
			want(t, r.unput(r.ctx, "b", "k", Conditions{}), nil)
			r.put(t, "b", "k", "current")
			list := func() []Object {
				page, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Max: ListMax})
				want(t, err, nil)
				return page.Objects
			}
			versions, etag := list(), "*"
			if like >= 0 {
				etag = versions[like].ETag
			}
			_, err := r.DeleteObject(r.ctx, "b", "k", versions[target].Version, "me", Conditions{IfMatch: []string{etag}})
			if like < 0 || like == target && !versions[target].DeleteMarker {
				want(t, err, nil)
				versions = slices.Delete(versions, target, target+1)
			} else {
				want(t, err, ErrPreconditionFailed)
			}
			if left := list(); !slices.EqualFunc(left, versions, func(a, b Object) bool { return a.Version == b.Version }) {
				t.Errorf("version %d with the ETag of version %d: %d versions are left, want %d", target, like, len(left), len(versions))
			}
			r.audit(t)
		}
	}
}

// The condition of an upload fails if the key has changed since it began, even if it holds again.
func TestConditionalUploadConflictsWithAnyChange(t *testing.T) {
	for _, c := range []struct {
		before, during string
		ifMatch        bool // otherwise If-None-Match
		want           error
	}{
		{"put", "", true, nil},
		{"put", "put", true, ErrConflict},
		{"", "put", true, ErrConflict},
		{"put", "delete", true, ErrNoSuchKey},
		{"", "", false, nil},
		{"put delete", "", false, nil},
		{"put", "delete", false, ErrConflict},
		{"", "put", false, ErrPreconditionFailed},
	} {
		for _, versioned := range []bool{false, true} {
			r := newRig(t)
			if versioned {
				want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
			}
			cond := Conditions{IfNoneMatch: []string{"*"}}
			change := func(steps string) {
				for step := range strings.FieldsSeq(steps) {
					if step == "delete" {
						want(t, r.unput(r.ctx, "b", "k", Conditions{}), nil)
					} else {
						o := r.put(t, "b", "k", "always the same")
						if c.ifMatch {
							cond = Conditions{IfMatch: []string{o.ETag}}
						}
					}
				}
			}
			change(c.before)
			id, err := r.CreateUpload(r.ctx, &Upload{Bucket: "b", Key: "k", Owner: "me"})
			want(t, err, nil)
			part, err := r.PutPart(r.ctx, "b", "k", id, 1, body([]byte("part")))
			want(t, err, nil)
			change(c.during)
			if _, err = r.CompleteUpload(r.ctx, "b", "k", id, []CompletePart{{Number: 1, ETag: part.ETag}}, nil, cond); !errors.Is(err, c.want) {
				t.Errorf("%+v, versioned %t: %v", c, versioned, err)
			}
			r.audit(t)
		}
	}
}
