package importer

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	// minioOwner owns all buckets of every MinIO. Unlike a header, it passes each proxy.
	minioOwner = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"

	hiddenByMinIO = `MinIO does not list a key such as a/b while a exists, even as a delete marker, so such hidden objects were not imported. ` +
		`To find them, run this in each of MinIO's drives, and give the result to --key-list: find * -name xl.meta -printf '%h/\n' | LC_ALL=C sort | ` +
		`awk 'p && index($0, p) == 1 {sub("/$", ""); print; next} {p = $0}'`
	unlikeMinIO     = "unlike MinIO, Ashlar lists no folder that has only deleted objects, leaves no marker when a null version is deleted by its id, and sends 403 before 404"
	hiddenBySeaweed = `SeaweedFS serves a key such as a\b or a//b, but lists it as a/b, and it was imported under that name. ` +
		`If applications use such keys, take them from their records and give them to --key-list`
)

// source is what a run knows of the store that it reads. Only the goroutine of Run changes it.
type source struct {
	minio, amazon, seaweed bool
	// began is the source's clock at its first response.
	began time.Time
	// created has the creation time of each bucket, as text.
	created map[string]string
	// aliases are URLs by which earlier runs reached the same store.
	aliases []string
}

type bucketList struct {
	created map[string]string
	owner   string
	header  http.Header
}

func (e *endpoint) listBuckets(ctx context.Context) (list bucketList, err error) {
	list.created = map[string]string{}
	for token := ""; ; {
		var page struct {
			Buckets []struct{ Name, CreationDate string } `xml:"Buckets>Bucket"`
			Owner   string                                `xml:"Owner>ID"`
			Token   string                                `xml:"ContinuationToken"`
		}
		call := s3client.Call{Method: http.MethodGet, Query: optional("continuation-token", token)}
		if list.header, err = e.decode(ctx, call, "ListAllMyBucketsResult", &page); err != nil {
			return list, err
		}
		for _, b := range page.Buckets {
			list.created[b.Name] = b.CreationDate
		}
		if list.owner = page.Owner; page.Token == "" || page.Token == token {
			return list, nil
		}
		token = page.Token
	}
}

func (s *source) survey(ctx context.Context, from *endpoint) error {
	list, err := from.listBuckets(ctx)
	s.created, s.minio = list.created, list.owner == minioOwner
	s.observe(list.header)
	return err
}

// observe learns from the headers of a response.
func (s *source) observe(h http.Header) {
	s.minio = s.minio || strings.HasPrefix(h.Get("Server"), "MinIO")
	s.amazon = s.amazon || h.Get("Server") == "AmazonS3"
	s.seaweed = s.seaweed || strings.HasPrefix(h.Get("Server"), "SeaweedFS")
	if s.began.IsZero() {
		s.began, _ = http.ParseTime(h.Get("Date")) // without it, late writes are not noticed
	}
}

// recognize looks for MinIO's owner in a listing, for a key that may not list buckets.
func (b *bucket) recognize(ctx context.Context, versioning http.Header) {
	if b.source.observe(versioning); b.source.minio || len(b.source.created) > 0 || versioning.Get(replicator.NativeHeader) != "" {
		return
	}
	var page struct {
		Owners []string `xml:"Contents>Owner>ID"`
	}
	_, _ = b.from.decode(ctx, s3client.Call{Method: http.MethodGet, Bucket: b.name, Query: optional("max-keys", "1")}, "ListBucketResult", &page) // the walk reports it
	b.source.minio = slices.Contains(page.Owners, minioOwner)
}

// lookUp asks the source for one key, with a listing of its own and a HEAD. It keeps the versions
// that k has, because only a version that no view shows may be taken for deleted.
func (b *bucket) lookUp(ctx context.Context, k *key) (err error) {
	if k.lookedUp = true; b.deleted {
		return nil
	} else if b.root != nil {
		k.source, err = b.statFile(k.name)
		return err
	}
	listed, err := (&listing{endpoint: b.from, bucket: b.name, method: b.copyMethod()}).only(ctx, k.name)
	if err != nil {
		return err
	}
	k.source = ordered(append(listed, k.source...))
	served, err := b.current(ctx, k.name)
	if s := s3client.StatusOf(err); len(k.source) > 0 && (s == http.StatusBadRequest || s == http.StatusForbidden) {
		return nil // reading that version fails too, with a reason
	} else if err != nil || served == nil {
		return err
	}
	switch at := slices.IndexFunc(k.source, func(v version) bool { return v.ID == served.ID }); {
	case at > 0:
		k.source = toFront(k.source, at)
	case at < 0 && (len(k.source) == 0 || served.ID != store.NullVersion): // not every store names the version
		k.source = slices.Insert(k.source, 0, *served)
	}
	return nil
}

// current returns the version that the source serves for a key, nil if there is none.
func (b *bucket) current(ctx context.Context, name string) (*version, error) {
	h, _, err := b.from.do(ctx, s3client.Call{Method: http.MethodHead, Bucket: b.name, Key: name})
	v := &version{Key: name, ID: store.NullVersion, IsLatest: true, unlisted: true}
	if r, ok := errors.AsType[*rejection](err); ok && s3client.StatusOf(err) == http.StatusNotFound {
		if h = r.header; h.Get("X-Amz-Delete-Marker") != "true" || h.Get("X-Amz-Version-Id") == "" || !b.versioned {
			return nil, nil
		}
		v.XMLName.Local = deleteMarker
	} else if err != nil {
		return nil, err
	} else if v.Size, v.ETag = contentLength(h), s3.CleanETag(h.Get("Etag")); v.ETag == "" { // a store on a file system serves its folders
		return nil, nil
	}
	if id := h.Get("X-Amz-Version-Id"); id != "" && b.versioned {
		v.ID = id
	}
	if v.LastModified, err = http.ParseTime(h.Get("Last-Modified")); err != nil {
		v.LastModified = time.Now().Truncate(time.Second)
	}
	return v, nil
}
