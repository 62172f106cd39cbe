package s3client

import (
	"maps"
	"net/url"
	"strings"
	"time"
)

// Bucket is an entry of ListBuckets. CreationDate is as the store sent it.
type Bucket struct{ Name, CreationDate string }

// Created returns the time of CreationDate, or the zero time if the store sent none.
func (b Bucket) Created() time.Time {
	t, _ := time.Parse(time.RFC3339, strings.TrimSpace(b.CreationDate))
	return t
}

// BucketList is a response of ListBuckets.
type BucketList struct {
	XMLName struct{} `xml:"ListAllMyBucketsResult"`
	Owner   string   `xml:"Owner>ID"`
	Buckets []Bucket `xml:"Buckets>Bucket"`
	// Token is empty on the last page.
	Token string `xml:"ContinuationToken"`
}

// ListBuckets joins all pages of ListBuckets for a query, which may be nil. With an error, it returns what came before.
func ListBuckets(query url.Values, get Get) (all BucketList, err error) {
	q := url.Values{}
	maps.Copy(q, query)
	for {
		var page BucketList
		if err := get(q, &page); err != nil {
			return all, err
		}
		all.Owner, all.Buckets = page.Owner, append(all.Buckets, page.Buckets...)
		if page.Token == "" || page.Token == q.Get("continuation-token") { // a store may echo the request's token
			return all, nil
		}
		q.Set("continuation-token", page.Token)
	}
}
