package console

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"time"

	"ashlar/s3gw/s3"
)

// entry is an object, a version or a delete marker.
type entry struct {
	XMLName      xml.Name
	Key          string
	Version      string `xml:"VersionId"`
	IsLatest     bool
	LastModified time.Time
	Size         int64
	ETag         string
}

// Deleted reports whether the entry is a delete marker.
func (e entry) Deleted() bool { return e.XMLName.Local == "DeleteMarker" }

// listing is a page of ListObjectsV2 or ListObjectVersions.
type listing struct {
	Folders []string `xml:"CommonPrefixes>Prefix"`
	// Entries take every other element, which keeps versions and delete markers in order.
	Entries               []entry `xml:",any"`
	NextContinuationToken string
	NextKeyMarker         string
	NextVersion           string `xml:"NextVersionIdMarker"`
}

// list returns a page of a bucket. Keys travel URL-encoded, because XML cannot hold all of them.
func (v *visit) list(b target, q s3.Query) (l listing, err error) {
	q = append(q, params("encoding-type", "url")...)
	if err := v.patiently(func() error { return v.call(request{method: http.MethodGet, target: b, query: q}, &l) }); err != nil {
		return l, err
	}
	decode := func(key *string) {
		text, ok := s3.Unescape(*key, false)
		if !ok {
			err = fmt.Errorf("the listing has a key that is not URL-encoded: %q", *key)
		}
		*key = text
	}
	l.Entries = slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Key == "" })
	for i := range l.Entries {
		decode(&l.Entries[i].Key)
	}
	for i := range l.Folders {
		decode(&l.Folders[i])
	}
	decode(&l.NextKeyMarker)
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
