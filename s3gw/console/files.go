package console

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/s3"
)

// entriesMax is how many buckets, objects or users a page lists.
const entriesMax = 200

// bucketList is a page of the visitor's buckets.
type bucketList struct {
	Buckets []struct {
		Name         string
		CreationDate time.Time
	} `xml:"Buckets>Bucket"`
	ContinuationToken string
	// Error says why there is no list. A bucket can still be opened by name.
	Error error `xml:"-"`
}

func (v *visit) files() error {
	if v.query.Has("bucket") {
		return v.folder()
	}
	var list bucketList
	list.Error = v.call(request{method: http.MethodGet, query: params("max-buckets", strconv.Itoa(entriesMax), "continuation-token", v.query.Get("after"))}, &list)
	return v.page("bucket-list", "Files", list)
}

func (v *visit) createBucket() error {
	b, err := bucketNamed(strings.TrimSpace(v.r.PostFormValue("name")))
	if err != nil {
		return err
	}
	if v.call(request{method: http.MethodHead, target: b}, nil) == nil { // in us-east-1, CreateBucket would succeed
		return &failure{status: http.StatusConflict, message: "The bucket " + b.bucket + " already exists."}
	}
	if err := v.call(request{method: http.MethodPut, target: b}, nil); err != nil {
		return err
	}
	if v.r.PostFormValue("versioning") != "" {
		doc := []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
		if err := v.call(request{method: http.MethodPut, target: b, query: s3.Query{{Name: "versioning"}}, doc: doc}, nil); err != nil {
			f := failureOf(err)
			return &failure{f.status, f.code, "The bucket was created, but versioning is not enabled: " + f.message}
		}
	}
	return v.redirect(folderURL(b.bucket, ""))
}

// entry is an object, a version or a delete marker.
type entry struct {
	XMLName      xml.Name
	Key          string
	Version      string `xml:"VersionId"`
	IsLatest     bool
	LastModified time.Time
	Size         int64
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
	if err := v.call(request{method: http.MethodGet, target: b, query: append(q, params("encoding-type", "url")...)}, &l); err != nil {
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

// folderPage is a page of the keys that start with Folder and Filter.
type folderPage struct {
	listing
	Bucket, Folder, Filter string
	Versions               bool
	// Later is any page but the first.
	Later bool
	// Error says why there is no list. Uploads may still be allowed.
	Error error
}

func (v *visit) folder() error {
	b, err := bucketNamed(strings.TrimSpace(v.query.Get("bucket")))
	if err != nil {
		return err
	}
	// The form sends the folder URL-encoded once more, so that its line breaks stay as they are.
	within, err := url.QueryUnescape(v.query.Get("in"))
	if err != nil {
		return badRequest("The folder is not URL-encoded.")
	}
	prefix, after := within+v.query.Get("prefix"), v.query.Get("after")
	p := folderPage{Bucket: b.bucket, Folder: folderOf(prefix), Versions: v.query.Has("versions"), Later: after != ""}
	p.Filter = prefix[len(p.Folder):]
	// An empty prefix is sent too, as S3 clients do: policies compare s3:prefix with "".
	q := append(params("delimiter", "/", "max-keys", strconv.Itoa(entriesMax)), s3.Param{Name: "prefix", Value: prefix})
	if p.Versions {
		q = append(append(q, s3.Param{Name: "versions"}), params("key-marker", after, "version-id-marker", v.query.Get("version"))...)
	} else {
		q = append(q, params("list-type", "2", "continuation-token", after)...)
	}
	status := http.StatusOK
	if p.listing, p.Error = v.list(b, q); p.Error != nil {
		if status = failureOf(p.Error).status; status != http.StatusForbidden {
			return p.Error
		}
	}
	f := v.frame(b.bucket)
	if f.Data = p; f.Writable {
		v.w.Header().Set("Content-Security-Policy", contentPolicy+"; script-src 'self'; connect-src 'self'")
	}
	v.render(v.w, status, "folder", f)
	return nil
}

// folderOf returns a key up to its last slash.
func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

func folderURL(bucket, prefix string) string {
	return filesPath + "?" + url.Values{"bucket": {bucket}, "prefix": {prefix}}.Encode()
}

// Name returns a key relative to the folder.
func (p folderPage) Name(key string) string { return strings.TrimPrefix(key, p.Folder) }

// URL returns the first page of a prefix, in the same view.
func (p folderPage) URL(prefix string) string {
	if p.Versions {
		return folderURL(p.Bucket, prefix) + "&versions"
	}
	return folderURL(p.Bucket, prefix)
}

// First is the URL of the first page.
func (p folderPage) First() string { return p.URL(p.Folder + p.Filter) }

// OtherView is the URL of the first page with versions if this one has none, and the reverse.
func (p folderPage) OtherView() string {
	p.Versions = !p.Versions
	return p.First()
}

// Next is the URL of the next page, empty at the end.
func (p folderPage) Next() string {
	after := p.NextContinuationToken + p.NextKeyMarker // a listing has one of them
	if after == "" {
		return ""
	}
	return p.First() + "&" + url.Values{"after": {after}, "version": {p.NextVersion}}.Encode()
}

type crumb struct{ Name, URL string }

// Trail leads from the bucket to the folder.
func (p folderPage) Trail() []crumb {
	trail, end := []crumb{{p.Bucket, p.URL("")}}, 0
	for name := range strings.SplitAfterSeq(p.Folder, "/") {
		if end += len(name); name != "" {
			trail = append(trail, crumb{name, p.URL(p.Folder[:end])})
		}
	}
	return trail
}
