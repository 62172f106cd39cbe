package s3client

import (
	"encoding/xml"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"strconv"
	"time"

	"ashlar/s3gw/s3"
)

// Get sends a GET with a query, and decodes the XML of the response into doc. The caller of a listing provides
// it, with its own bucket, headers, retries and limits.
type Get func(query url.Values, doc any) error

// Entry is an object, a version or a delete marker in a listing. Its ETag is as the store sent it.
type Entry struct {
	Key, ETag, StorageClass string
	// Version is empty in a listing of objects.
	Version      string `xml:"VersionId"`
	IsLatest     bool
	DeleteMarker bool `xml:"-"`
	LastModified time.Time
	Size         int64
	// Ashlar adds these to versions on request; see replicator.AuthorsHeader.
	Author, Source, Plain string
	StoredID              string `xml:"StoredId"`
}

// Position is where a listing continues: after a key and a version, or at a token of ListObjectsV2.
type Position struct{ Key, Version, Token string }

// Page is a response of ListObjects, ListObjectsV2 or ListObjectVersions, with its keys decoded.
type Page struct {
	Bucket, Prefix string
	// Entries are in the order of the response, so versions and delete markers stay in their common order.
	Entries   []Entry
	Folders   []string
	Truncated bool
	Next      Position
}

// UnmarshalXML implements xml.Unmarshaler. It rejects a document without IsTruncated, so that the page of
// a proxy does not pass for an empty bucket.
func (p *Page) UnmarshalXML(d *xml.Decoder, start xml.StartElement) error {
	var doc struct {
		Name, Prefix, EncodingType, NextKeyMarker, NextContinuationToken string

		NextVersion string `xml:"NextVersionIdMarker"`
		IsTruncated *bool
		Folders     []string `xml:"CommonPrefixes>Prefix"`
		Others      []struct {
			XMLName xml.Name
			Entry
		} `xml:",any"`
	}
	if err := d.DecodeElement(&doc, &start); err != nil {
		return err
	}
	if doc.IsTruncated == nil {
		return fmt.Errorf("the document %s is not a listing", start.Name.Local)
	}
	decoded := func(key string) string {
		if text, ok := s3.Unescape(key, true); ok && doc.EncodingType == "url" {
			return text
		}
		return key
	}
	*p = Page{
		Bucket: doc.Name, Prefix: decoded(doc.Prefix), Truncated: *doc.IsTruncated,
		Next: Position{Key: decoded(doc.NextKeyMarker), Version: doc.NextVersion, Token: doc.NextContinuationToken},
	}
	for _, e := range doc.Others {
		if e.Key != "" { // other elements have none, and SeaweedFS lists the key "/" as empty
			e.Key, e.DeleteMarker = decoded(e.Key), e.XMLName.Local == "DeleteMarker"
			p.Entries = append(p.Entries, e.Entry)
		}
	}
	for _, folder := range doc.Folders {
		p.Folders = append(p.Folders, decoded(folder))
	}
	if n := len(p.Entries); n > 0 && p.Entries[n-1].Key == doc.NextKeyMarker { // Ceph encodes the keys, but not the marker
		p.Next.Key = doc.NextKeyMarker
	}
	return nil
}

// Listing is a request of ListObjectsV2, or with Versions of ListObjectVersions.
type Listing struct {
	Versions          bool
	Prefix, Delimiter string
	// MaxKeys limits a page; 0 is the store's limit.
	MaxKeys int
	After   Position
}

// Query returns the query for the page at l.After. Keys travel URL-encoded, because XML cannot hold all of
// them. An empty prefix is sent too, because policies compare s3:prefix with "".
func (l Listing) Query() url.Values {
	q := url.Values{"prefix": {l.Prefix}, "encoding-type": {"url"}}
	optional := func(name, value string) {
		if value != "" {
			q.Set(name, value)
		}
	}
	optional("delimiter", l.Delimiter)
	if l.MaxKeys > 0 {
		q.Set("max-keys", strconv.Itoa(l.MaxKeys))
	}
	if l.Versions {
		q.Set("versions", "")
		optional("key-marker", l.After.Key)
		optional("version-id-marker", l.After.Version)
	} else {
		q.Set("list-type", "2")
		optional("continuation-token", l.After.Token)
	}
	return q
}

// Pages yields the pages from l.After to the last one, or to the first error.
func (l Listing) Pages(get Get) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		for l := l; ; {
			var page Page
			err := get(l.Query(), &page)
			advances := page.Next != l.After && (l.Versions && page.Next.Key != "" || !l.Versions && page.Next.Token != "")
			if err == nil && page.Truncated && !advances {
				err = errors.New("the listing is truncated, but does not advance")
			}
			if !yield(page, err) || err != nil || !page.Truncated {
				return
			}
			l.After = page.Next
		}
	}
}
