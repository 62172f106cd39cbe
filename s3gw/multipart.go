package s3gw

import (
	"cmp"
	"io"
	"net/http"
	"strings"

	"ashlar/s3gw/internal/objectdata/copybody"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func createUpload(c *call) error {
	w, err := c.newWrite()
	if err != nil {
		return err
	}
	u := store.Upload{Bucket: w.Bucket, Key: w.Key, Owner: w.Owner, ACL: w.ACL, Attributes: w.Attributes, Lock: w.Lock, Encryption: w.Encryption}
	a, err := c.access(c.bucket)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if writer := c.writer(a); writer != u.Owner {
		u.Initiator = writer
	}
	alg, err := s3.RequestedAlgorithm(c.r.Header, "X-Amz-Checksum-Algorithm")
	if err != nil {
		return err
	}
	if u.Composite, err = checksumType(strings.ToUpper(c.header("X-Amz-Checksum-Type")), alg); err != nil {
		return err
	}
	if alg != nil {
		u.ChecksumAlgorithm = alg.Name
	}
	id, err := c.backend().CreateUpload(c.ctx, &u)
	if err != nil {
		return c.withKey(err)
	}
	c.abortHeaders(&u)
	c.encryptionHeaders(u.Encryption)
	if alg != nil {
		c.set("X-Amz-Checksum-Algorithm", alg.Name)
		c.set("X-Amz-Checksum-Type", typeName(u.Composite))
	}
	return c.result("InitiateMultipartUploadResult", func(w *s3.Writer) {
		w.Text("Bucket", string(c.bucket))
		w.Text("Key", string(c.key))
		w.Text("UploadId", id)
	})
}

func initiatorOf(u *store.Upload) string { return cmp.Or(u.Initiator, u.Owner) }

func typeName(composite bool) string {
	if composite {
		return "COMPOSITE"
	}
	return "FULL_OBJECT"
}

// checksumType judges x-amz-checksum-type against the algorithm; the default is
// composite wherever that exists.
func checksumType(text string, alg *s3.Algorithm) (composite bool, err error) {
	switch {
	case text != "" && text != "COMPOSITE" && text != "FULL_OBJECT":
		return false, s3.E(s3.InvalidRequest, "Value for x-amz-checksum-type header is invalid.")
	case alg == nil && text != "":
		return false, s3.E(s3.InvalidRequest, "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.")
	case alg == nil:
		return false, nil
	case text == "":
		return alg.Composite, nil
	case text == "COMPOSITE" && alg.Composite:
		return true, nil
	case text == "FULL_OBJECT" && alg.FullObject:
		return false, nil
	}
	return false, s3.E(s3.InvalidRequest, "The "+text+" checksum type cannot be used with the "+strings.ToLower(alg.Name)+" checksum algorithm.")
}

// uploadID returns the id of the query; an empty one names no upload.
func (c *call) uploadID() (string, error) {
	id := c.query.Value("uploadId")
	if id == "" {
		return "", s3.E(s3.NoSuchUpload, "")
	}
	return id, nil
}

// part returns the upload and the part number that a request names.
func (c *call) part() (id string, number int, err error) {
	text, given := c.query.Get("partNumber")
	if !given {
		return "", 0, invalidArgument("partNumber", "", "This operation does not accept a query-string without partNumber.")
	}
	if number, err = partNumber(text); err != nil {
		return "", 0, err
	}
	id, err = c.uploadID()
	return id, number, err
}

func uploadPart(c *call) error {
	id, number, err := c.part()
	if err != nil {
		return err
	}
	key, err := c.customerKey(false)
	if err != nil {
		return err
	}
	if err := c.sumAsUpload(id); err != nil {
		return err
	}
	p, err := c.backend().PutPartWith(c.ctx, string(c.bucket), string(c.key), id, number, key, c.body)
	if err != nil {
		return c.withKey(err)
	}
	c.encryptionHeaders(p.Encryption)
	c.set("ETag", `"`+p.ETag+`"`)
	if p.Checksum != nil {
		if a := s3.AlgorithmOf(p.Checksum.Algorithm); a != nil {
			c.set(a.Header, s3.FormatChecksum(p.Checksum))
		}
	}
	return c.empty(http.StatusOK)
}

// partSource returns the object and the bytes of it that a part is copied from.
func (c *call) partSource() (src store.Object, rng s3.Range, err error) {
	bucket, key, version, err := c.copySource()
	if err != nil {
		return src, rng, err
	}
	if o := c.judged(bucket, key, version); o != nil {
		src = *o
	} else if src, err = c.s.backend.HeadObject(c.ctx, string(bucket), string(key), version); err != nil {
		return src, rng, c.sourceError(&store.SourceError{Err: err})
	}
	sourceKey, err := c.customerKey(true)
	if err != nil {
		return src, rng, err
	}
	if sourceKey != nil || src.Encryption != nil {
		if err := c.s.backend.Unlock(c.ctx, &src, sourceKey); err != nil {
			return src, rng, err
		}
	}
	c.sourceVersion(version, src.Version)
	cond := c.readConditions(ofSource)
	if err := s3.JudgeRead(&cond, src.ETag, src.Modified, true); err != nil {
		return src, rng, err
	}
	rng.Length = src.Bytes
	if text := c.header("X-Amz-Copy-Source-Range"); text != "" {
		if rng, err = s3.ParseCopyRange(text, src.Bytes); err != nil {
			return src, rng, err
		}
	}
	if rng.Length > store.PartBytesMax {
		err = s3.E(s3.InvalidRequest, copyTooLarge)
	}
	return src, rng, err
}

const copyTooLarge = "The specified copy source is larger than the maximum allowable size for a copy source: 5368709120"

// uploadPartCopy reads the source through the gateway and stores it as a part.
func uploadPartCopy(c *call) error {
	id, number, err := c.part()
	if err != nil {
		return err
	}
	customer, err := c.customerKey(false)
	if err != nil {
		return err
	}
	src, rng, err := c.partSource()
	if err != nil {
		return err
	}
	// The part needs the checksum that its upload keeps: nobody sends it.
	u, _, _, err := c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, store.PartsMax, 1)
	if err != nil {
		return c.withKey(err)
	}
	var from io.ReadCloser = io.NopCloser(strings.NewReader(""))
	if rng.Length > 0 {
		if from, err = c.s.backend.OpenObject(c.ctx, &src, rng.Offset, rng.Length); err != nil {
			return err
		}
	}
	defer from.Close()
	body := copybody.New(c.governed(from), rng.Length, s3.AlgorithmOf(u.ChecksumAlgorithm))
	p, err := c.backend().PutPartWith(c.ctx, string(c.bucket), string(c.key), id, number, customer, body)
	if err != nil {
		return c.withKey(err)
	}
	c.encryptionHeaders(p.Encryption)
	return c.result("CopyPartResult", func(w *s3.Writer) {
		w.Time("LastModified", p.Modified)
		w.ETag("ETag", p.ETag)
		w.Checksum(p.Checksum, false)
	})
}

// partsPerPage is the page size of a request that names none. In every mode, one that names more gets them, unlike
// at AWS: programs list the parts once and complete the upload with that list, so a short page cuts their object.
func (s *Server) partsPerPage() int {
	if s.minio {
		return store.PartsMax
	}
	return store.ListMax
}

func listParts(c *call) error {
	id, err := c.uploadID()
	if err != nil {
		return err
	}
	limit, _, err := c.number("max-parts", c.s.partsPerPage())
	if err != nil {
		return err
	}
	after, _, err := c.number("part-number-marker", 0)
	if err != nil {
		return err
	}
	limit = min(limit, store.PartsMax)
	u, parts, truncated, err := c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, after, limit)
	if err != nil {
		return c.withKey(err)
	}
	c.abortHeaders(&u)
	return c.result("ListPartsResult", func(w *s3.Writer) {
		w.Text("Bucket", string(c.bucket))
		w.Text("Key", string(c.key))
		w.Text("UploadId", id)
		w.Owner("Initiator", initiatorOf(&u))
		w.Owner("Owner", u.Owner)
		w.Raw("StorageClass", storageClass(u.StorageClass))
		w.Int("PartNumberMarker", int64(after))
		next := 0
		if len(parts) > 0 {
			next = parts[len(parts)-1].Number
		}
		w.Int("NextPartNumberMarker", int64(next))
		w.Int("MaxParts", int64(limit))
		w.Bool("IsTruncated", truncated)
		if u.ChecksumAlgorithm != "" {
			w.Raw("ChecksumAlgorithm", u.ChecksumAlgorithm)
			w.Raw("ChecksumType", typeName(u.Composite))
		}
		for i := range parts {
			p := &parts[i]
			w.Open("Part")
			w.Int("PartNumber", int64(p.Number))
			w.Time("LastModified", p.Modified)
			w.ETag("ETag", p.ETag)
			w.Int("Size", int64(p.Bytes))
			if u.ChecksumAlgorithm != "" { // else clients would compare what the upload does not keep
				w.Checksum(p.Checksum, false)
			}
			w.Close("Part")
		}
	})
}

func (s *Server) uploadsPerPage() int {
	if s.minio {
		return store.UploadsListMax
	}
	return store.ListMax
}

func listUploads(c *call) error {
	longest := c.s.uploadsPerPage()
	limit, _, err := c.number("max-uploads", longest)
	if err != nil {
		return err
	}
	limit = min(limit, longest)
	urlEncode, err := c.urlEncoding()
	if err != nil {
		return err
	}
	if err := checkText(c.query, "prefix", "delimiter", "key-marker"); err != nil {
		return err
	}
	prefix, delimiter := c.query.Value("prefix"), c.query.Value("delimiter")
	keyAfter, idAfter := c.query.Value("key-marker"), c.query.Value("upload-id-marker")
	switch {
	case keyAfter == "":
		idAfter = "" // without a key the id means nothing
	case idAfter != "" && !store.IsUploadID(idAfter):
		return invalidArgument("upload-id-marker", idAfter, "Invalid uploadId marker")
	}
	after := idAfter
	if c.s.minio && keyAfter != "" && idAfter == "" {
		after = store.FirstUpload
	}
	var uploads []store.Upload
	var prefixes []string
	truncated := false
	if limit > 0 {
		uploads, prefixes, truncated, err = c.s.backend.ListUploads(c.ctx, string(c.bucket), prefix, delimiter, keyAfter, after, limit)
	} else {
		_, err = c.s.backend.HeadBucket(c.ctx, string(c.bucket))
	}
	if err != nil {
		return withBucket(err, c.bucket)
	}
	nextKey, nextID := lastUpload(uploads, prefixes)
	return c.xml(http.StatusOK, func(w *s3.Writer) {
		w.URLEncode = urlEncode
		w.Begin("ListMultipartUploadsResult")
		w.Text("Bucket", string(c.bucket))
		w.Name("KeyMarker", keyAfter)
		w.Text("UploadIdMarker", idAfter)
		w.Name("NextKeyMarker", nextKey)
		w.Text("NextUploadIdMarker", nextID)
		if prefix != "" {
			w.Name("Prefix", cmp.Or(c.sentPrefix, prefix))
		}
		if delimiter != "" {
			w.Name("Delimiter", delimiter)
		}
		if urlEncode {
			w.Raw("EncodingType", "url")
		}
		w.Int("MaxUploads", int64(limit))
		w.Bool("IsTruncated", truncated)
		for i := range uploads {
			if uploads[i].Key == prefix { // the client compares it with its own spelling
				uploads[i].Key = cmp.Or(c.sentPrefix, prefix)
			}
			writeUpload(w, &uploads[i], !c.s.minio)
		}
		writePrefixes(w, prefixes)
		w.Close("ListMultipartUploadsResult")
	})
}

// lastUpload returns where the next page begins: the greatest key or prefix.
func lastUpload(uploads []store.Upload, prefixes []string) (key, id string) {
	if n := len(uploads); n > 0 {
		key, id = uploads[n-1].Key, uploads[n-1].ID
	}
	if n := len(prefixes); n > 0 && prefixes[n-1] > key {
		key, id = prefixes[n-1], ""
	}
	return key, id
}

func writeUpload(w *s3.Writer, u *store.Upload, owned bool) {
	w.Open("Upload")
	w.Name("Key", u.Key)
	w.Text("UploadId", u.ID)
	if owned {
		w.Owner("Initiator", initiatorOf(u))
		w.Owner("Owner", u.Owner)
		w.Raw("StorageClass", storageClass(u.StorageClass))
	}
	w.Time("Initiated", u.Started)
	if u.ChecksumAlgorithm != "" {
		w.Raw("ChecksumAlgorithm", u.ChecksumAlgorithm)
		w.Raw("ChecksumType", typeName(u.Composite))
	}
	w.Close("Upload")
}
