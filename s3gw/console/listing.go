package console

import (
	"net/http"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
)

// entry is an object, a version or a delete marker.
type entry s3client.Entry

// Deleted reports whether the entry is a delete marker.
func (e entry) Deleted() bool { return e.DeleteMarker }

// listing is a page of ListObjectsV2 or ListObjectVersions.
type listing struct {
	Folders []string
	Entries []entry
	next    s3client.Position
}

// list returns a page of a bucket. Keys travel URL-encoded, because XML cannot hold all of them.
func (v *visit) list(b target, q s3.Query) (listing, error) {
	q = append(q, params("encoding-type", "url")...)
	var page s3client.Page
	err := v.patiently(func() error { return v.call(request{method: http.MethodGet, target: b, query: q}, &page) })
	l := listing{Folders: page.Folders, next: page.Next}
	for _, e := range page.Entries {
		l.Entries = append(l.Entries, entry(e))
	}
	return l, err
}

// under makes the query of a listing. An empty prefix is sent too, as S3 clients do: policies
// compare s3:prefix with "".
func under(prefix string, pairs ...string) s3.Query {
	return append(params(pairs...), s3.Param{Name: "prefix", Value: prefix})
}

// history is the versions of one key on a page, the newest first.
type history struct {
	Key      string
	Versions []entry
}

// Histories groups the entries by key.
func (l listing) Histories() (all []history) {
	for _, e := range l.Entries {
		if len(all) == 0 || all[len(all)-1].Key != e.Key {
			all = append(all, history{Key: e.Key})
		}
		last := &all[len(all)-1]
		last.Versions = append(last.Versions, e)
	}
	return all
}
