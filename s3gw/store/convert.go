package store

import (
	"ashlar"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

func rowAttributes(a *Attributes) *row.Attributes {
	return &row.Attributes{
		ContentType: []byte(a.ContentType), ContentEncoding: []byte(a.ContentEncoding),
		ContentDisposition: []byte(a.ContentDisposition), ContentLanguage: []byte(a.ContentLanguage),
		CacheControl: []byte(a.CacheControl), Expires: []byte(a.Expires), StorageClass: []byte(a.StorageClass),
		WebsiteRedirect: []byte(a.WebsiteRedirect), User: rowconv.RowTags(a.User), Tags: rowconv.RowTags(a.Tags),
	}
}

func attributes(m *row.Attributes) Attributes {
	return Attributes{
		ContentType: string(m.GetContentType()), ContentEncoding: string(m.GetContentEncoding()),
		ContentDisposition: string(m.GetContentDisposition()), ContentLanguage: string(m.GetContentLanguage()),
		CacheControl: string(m.GetCacheControl()), Expires: string(m.GetExpires()),
		StorageClass: readable(string(m.GetStorageClass())), WebsiteRedirect: string(m.GetWebsiteRedirect()),
		User: rowconv.Tags(m.GetUser()), Tags: rowconv.Tags(m.GetTags()),
	}
}

// InstantArchive is the storage class of archives that can be read at once.
const InstantArchive = "GLACIER_IR"

// IsArchive reports whether S3 must restore objects of a storage class before it reads them.
func IsArchive(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// readable returns the storage class that an object is told with. A row may say that it
// is archived; it can be read at once all the same, and clients would not try.
func readable(class string) string {
	if IsArchive(class) {
		return InstantArchive
	}
	return class
}

func rowChecksum(c *Checksum) *row.Checksum {
	if c == nil {
		return nil
	}
	return &row.Checksum{Algorithm: c.Algorithm, Value: c.Value, Parts: uint32(c.Parts)}
}

func checksum(m *row.Checksum) *Checksum {
	if m == nil {
		return nil
	}
	return &Checksum{Algorithm: m.Algorithm, Value: m.Value, Parts: int(m.Parts)}
}

// object turns a row and its content into an Object. The content is zero where
// nobody asks for it.
func object(bucket ashlar.BucketID, key string, m *row.Object, c content.Content) Object {
	o := Object{
		Bucket: bucket, Key: key, ETag: rowconv.ETag(m.EtagMd5, m.EtagParts), Bytes: m.Bytes,
		Modified: rowconv.FromNS(m.ModifiedNs), Attributes: attributes(m.Attributes),
		Checksum: checksum(m.Checksum), Extents: c.Extents, content: c, Owner: m.Owner, Lock: lock(m.Lock, m.ModifiedNs),
		Encryption: encryption(m.Encryption), ACL: m.Acl,
	}
	if m.EtagParts > 0 {
		for i := range c.Extents {
			o.PartBytes = append(o.PartBytes, c.PartBytes(i))
		}
	}
	return o
}

// partSums cuts the row's checksums of the parts. They are nil where the row has
// none, or not as many bytes as its parts would have.
func partSums(o *Object, all []byte) (sums [][]byte) {
	n := len(o.PartBytes)
	if n == 0 || len(all) == 0 || o.Checksum == nil || len(all) != n*len(o.Checksum.Value) {
		return nil
	}
	for size := len(all) / n; len(all) > 0; all = all[size:] {
		sums = append(sums, all[:size:size])
	}
	return sums
}

func upload(bucket, key string, id row.VersionID, m *row.Upload) Upload {
	return Upload{
		Bucket: bucket, Key: key, ID: id.String(), Owner: m.Owner, Started: rowconv.FromNS(m.StartedNs),
		Attributes: attributes(m.Attributes), ChecksumAlgorithm: m.ChecksumAlgorithm, Composite: m.Composite,
		Lock: lock(m.Lock, m.StartedNs), Encryption: encryption(m.Encryption), ACL: m.Acl, Initiator: m.Initiator,
	}
}

func part(number int, m *row.Part) Part {
	return Part{
		Number: number, ETag: rowconv.ETag(m.Md5, 0), Bytes: m.Bytes, Modified: rowconv.FromNS(m.ModifiedNs),
		Checksum: checksum(m.Checksum),
	}
}
