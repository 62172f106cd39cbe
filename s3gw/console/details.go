package console

import (
	"cmp"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/s3"
)

// objectPage shows an object or a version, and the newest of its history.
type objectPage struct {
	folderPage
	Object               entry
	Properties, Metadata []s3.Tag
	Tags                 section[[]s3.Tag]
	Preview              preview
	PreviewError         error
	// Deleted says that only older versions exist.
	Deleted bool
}

// properties are the headers that the page shows, with their labels.
var properties = [][2]string{
	{"Content-Type", "Content type"}, {"Content-Encoding", "Content encoding"}, {"Content-Disposition", "Disposition"}, {"Content-Language", "Language"},
	{"Cache-Control", "Cache control"}, {"X-Amz-Storage-Class", "Storage class"}, {"X-Amz-Server-Side-Encryption", "Encryption"},
	{"X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", "Encryption key"}, {"ETag", "ETag"}, {"X-Amz-Version-Id", "Version id"},
	{"X-Amz-Object-Lock-Mode", "Retention mode"}, {"X-Amz-Object-Lock-Retain-Until-Date", "Retained until"}, {"X-Amz-Object-Lock-Legal-Hold", "Legal hold"},
	{"X-Amz-Expiration", "Expiration"}, {"X-Amz-Replication-Status", "Replication"},
}

func objectURL(t target) string { return link(objectPath, "bucket", t.bucket, "key", t.key) }

func (v *visit) details() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	p := objectPage{folderPage: folderPage{Bucket: t.bucket, Folder: folderOf(t.key)}, Object: entry{Key: t.key, Version: v.query.Get("version")}}
	if v.mayList("s3:ListBucketVersions", t.bucket, t.key) {
		if p.listing, err = v.list(target{bucket: t.bucket}, append(subresource("versions"), pageUnder(t.key)...)); err != nil {
			return err
		}
		p.Entries = slices.DeleteFunc(p.Entries, func(e entry) bool { return e.Key != t.key })
		if p.next.Key == t.key {
			p.Next = link(folderURL(t.bucket, t.key)+"&versions", "after", t.key, "version", p.next.Version)
		}
	}
	if p.Deleted = p.Object.Version == "" && len(p.Entries) > 0 && p.Entries[0].Deleted(); !p.Deleted {
		if err = v.describe(t, &p); err != nil && len(p.Entries) == 0 {
			return err
		}
	}
	return v.pageWith(err, "object", p.Name(t.key), p)
}

func (v *visit) describe(t target, p *objectPage) error {
	h, err := v.head(t, p.Object.Version)
	if err != nil {
		return err
	}
	p.Object.Size, p.Object.ETag = sizeOf(h), h.Get("ETag")
	p.Object.LastModified, _ = http.ParseTime(h.Get("Last-Modified"))
	h.Set("X-Amz-Storage-Class", cmp.Or(h.Get("X-Amz-Storage-Class"), "STANDARD"))
	for _, property := range properties {
		if value := h.Get(property[0]); value != "" {
			p.Properties = append(p.Properties, s3.Tag{Key: property[1], Value: value})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if key, ok := strings.CutPrefix(name, metadataPrefix); ok {
			decoded, _ := new(mime.WordDecoder).DecodeHeader(h.Get(name))
			p.Metadata = append(p.Metadata, s3.Tag{Key: strings.ToLower(key), Value: cmp.Or(decoded, h.Get(name))})
		} else if algorithm, ok := strings.CutPrefix(name, "X-Amz-Checksum-"); ok && algorithm != "Type" {
			p.Properties = append(p.Properties, s3.Tag{Key: strings.ToUpper(algorithm), Value: h.Get(name)})
		}
	}
	version := p.Object.Version
	p.Tags = sectionIf(v.may("s3:GetObjectTagging", t.bucket, t.key, version), func() ([]s3.Tag, error) { return v.tags(t, version) })
	p.Preview, p.PreviewError = v.preview(t, version, h)
	return nil
}

func (v *visit) head(t target, version string) (http.Header, error) {
	a, err := v.fetch(request{method: http.MethodHead, target: t, query: params("versionId", version), header: http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}}})
	if why := headFailures[a.status]; why != "" {
		err = &failure{status: a.status, message: why}
	}
	return a.header, err
}

// headFailures stand in for the messages that a response to HEAD cannot have.
var headFailures = map[int]string{
	http.StatusBadRequest:       "The object is encrypted with a client's own key (SSE-C), or its key or version id is invalid.",
	http.StatusForbidden:        "You may not read this object.",
	http.StatusNotFound:         "There is no such object or version.",
	http.StatusMethodNotAllowed: "This version is a delete marker.",
}

func sizeOf(h http.Header) int64 {
	n, _ := strconv.ParseInt(h.Get("Content-Length"), 10, 64) // the gateway wrote it
	return n
}
