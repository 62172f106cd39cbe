package importer

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

const (
	partsAtOnce = 4
	// partBytes is the size of parts where the source's are unknown.
	partBytes        = 64 << 20
	headerEncryption = "X-Amz-Server-Side-Encryption"
	headerKMSKey     = headerEncryption + "-Aws-Kms-Key-Id"
	notADigest       = "the source's is not a digest of the data"
)

var (
	etagForm     = regexp.MustCompile(`^([0-9a-f]{32})(?:-([1-9][0-9]{0,4}))?$`)
	errLayout    = errors.New("the source does not report its parts")
	errChanged   = errors.New("it changed during the import: run the import again")
	errNoKeyring = errors.New("the source encrypts it, and the destination has no keyring: give the gateways one")
)

// read is a request for a version of the source.
func (b *bucket) read(method string, p *pair) s3client.Call {
	c := s3client.Call{Method: method, Bucket: b.name, Key: p.Key, Query: url.Values{}, Header: http.Header{}}
	if b.versioned {
		c.Query.Set("versionId", p.ID)
	}
	return c
}

// write is a request to the destination's route for replicas, which lets it choose a version's id and time.
func (b *bucket) write(action string, p *pair, h http.Header) s3client.Call {
	to := p.target
	if to == nil {
		to = &target{key: p.Key, mark: b.record.ID, null: p.copyIsNull(), modified: p.LastModified}
	}
	q := url.Values{replicator.Subresource: {action}, replicator.ParameterImport: {""}, replicator.ParameterSource: {to.mark}, "id": {p.id.String()},
		"modified": {strconv.FormatInt(max(to.modified.UnixNano(), 0), 10)}}
	if to.null {
		q.Set("null", "")
	}
	if b.defaultLock && p.target == nil {
		q.Set(replicator.ParameterDefaultLock, "")
	}
	if p.replaces != nil {
		q.Set(replicator.ParameterReplaces, p.replaces.String())
	}
	return s3client.Call{Method: http.MethodPost, Bucket: b.name, Key: to.key, Query: q, Header: h}
}

// copyVersion sends a version. The destination stores it only if the data has the source's ETag.
func (b *bucket) copyVersion(ctx context.Context, p *pair) (err error) {
	switch count := partsOf(p); {
	case p.marker():
		_, _, err = b.to.do(ctx, b.write(replicator.ActionMarker, p, nil))
	case count > 0:
		if err = b.copyParts(ctx, p, count, 0); errors.Is(err, errLayout) {
			err = b.copyRanges(ctx, p)
		}
	case p.Size > store.PutBytesMax:
		err = b.copyRanges(ctx, p)
	default:
		to := &uploader{bucket: b, version: p}
		err = retry(ctx, func() error { return b.copyObject(ctx, p, to) })
	}
	if signed.HasCode(err, "BadDigest") {
		return errBadDigest
	}
	return err
}

var errBadDigest = errors.New("the data does not match its ETag or checksum: the source's copy is damaged, or its ETags are not MD5 digests (--accept-etag-mismatch)")

// partsOf returns the number of parts that the ETag of a version shows, 0 if it had none.
func partsOf(p *pair) (count int) {
	if form := etagForm.FindStringSubmatch(p.ETag); form != nil {
		count, _ = strconv.Atoi(form[2])
	}
	return count
}

// headers returns the tags and the lock for the copy of a version. It fails if the destination cannot store it.
func (b *bucket) headers(ctx context.Context, p *pair, source http.Header) (http.Header, error) {
	if source.Get(headerEncryption) != "" && !b.Target.Encrypts {
		return nil, errNoKeyring
	}
	if p.target != nil {
		return p.target.state.Clone(), nil
	}
	// A user's policy may depend on the tags, and only MinIO always counts them.
	h, err := b.sourceState(ctx, p, source, !b.source.minio)
	if err == nil {
		_, err = s3.TagsOf(h)
	}
	return h, err
}

// verifiable reports whether the ETag of a version is a digest of its data.
func (b *bucket) verifiable(p *pair, source http.Header) bool {
	return !b.opt.IgnoreETags && etagForm.MatchString(p.ETag) && !strings.HasPrefix(source.Get(headerEncryption), "aws:kms")
}

// newETag reports that a copy has another ETag than its original.
func (b *bucket) newETag(p *pair, why string) {
	b.tell(Changed, p.version, "it has a new ETag, because "+why+"; --verify compares the data")
}

// attributes returns the headers that recreate an object, without tags and lock.
func (b *bucket) attributes(source http.Header) http.Header {
	h := http.Header{}
	if b.masksETags {
		h.Set(headerEncryption, string(store.SSES3))
	}
	for name, values := range source {
		switch name {
		case "Content-Type", "Content-Encoding", "Content-Disposition", "Content-Language", "Cache-Control", "Expires", "X-Amz-Website-Redirect-Location":
			h[name] = values
		case headerEncryption: // the source's KMS keys do not exist here
			h.Set(name, string(store.SSES3))
		case "X-Amz-Storage-Class":
			if class, err := s3.StorageClass(source); err == nil && !store.IsArchive(class) { // else it names a tier of MinIO
				h[name] = values
			}
		default:
			if strings.HasPrefix(name, "X-Amz-Meta-") {
				h[name] = values
			}
		}
	}
	if key := source.Get(headerKMSKey); b.keepsKMSKey && key != "" {
		h.Set(headerEncryption, source.Get(headerEncryption))
		h.Set(headerKMSKey, key)
	}
	return h
}

// transfer opens a version, or a part of it, and passes it to send.
func (b *bucket) transfer(ctx context.Context, p *pair, get s3client.Call, send func(*http.Response) error) error {
	select {
	case b.slots <- struct{}{}:
		defer func() { <-b.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	resp, err := b.from.download(ctx, get)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if s3.CleanETag(resp.Header.Get("Etag")) != p.ETag {
		return errChanged
	}
	body := &counted{ReadCloser: resp.Body, total: &b.Bytes}
	resp.Body = body
	if err = send(resp); err != nil {
		b.Bytes.Add(-body.own.Load())
	}
	return err
}

// counted adds the bytes that are read to a total.
type counted struct {
	io.ReadCloser
	own   atomic.Int64
	total *atomic.Int64
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.ReadCloser.Read(p)
	c.own.Add(int64(n))
	c.total.Add(int64(n))
	return n, err
}

// copyObject sends a version in one request, or in a bulk write if it is small.
func (b *bucket) copyObject(ctx context.Context, p *pair, to *uploader) error {
	get := b.read(http.MethodGet, p)
	get.Header.Set("X-Amz-Checksum-Mode", "ENABLED")
	var put s3client.Call
	var data []byte // of a version that goes into a batch
	verifiable := false
	err := b.transfer(ctx, p, get, func(source *http.Response) error {
		if source.ContentLength >= 0 && source.ContentLength != p.Size {
			return errChanged
		}
		h, err := b.headers(ctx, p, source.Header)
		if err != nil {
			return err
		}
		maps.Copy(h, b.attributes(source.Header))
		if a, sum, err := s3.ChecksumOf(source.Header); err == nil && sum != nil && sum.Parts == 0 {
			h.Set(a.Header, s3.FormatChecksum(sum))
		}
		verifiable = b.verifiable(p, source.Header)
		digest, _ := hex.DecodeString(p.ETag)
		if verifiable {
			h.Set("Content-Md5", base64.StdEncoding.EncodeToString(digest))
		}
		put = b.write(replicator.ActionPut, p, h)
		if source.ContentLength < 0 || !p.batcher.accepts(p) {
			_, err = to.upload(ctx, put, source.Body, p.Size)
			return err
		}
		data = make([]byte, p.Size)
		if _, err := io.ReadFull(source.Body, data); err != nil {
			return s3client.ConnError{Err: fmt.Errorf("the source's response was interrupted: %w", err)}
		}
		return nil
	})
	if err == nil && data != nil {
		if err = p.batcher.put(ctx, put, data); err != nil {
			b.Bytes.Add(-p.Size)
		}
	}
	if err == nil && !verifiable && !b.opt.IgnoreETags {
		b.newETag(p, notADigest)
	}
	return err
}

// rangesOf chooses the parts of a version that has none.
func rangesOf(p *pair) (count int, size int64) {
	size = max(partBytes, (p.Size+store.PartsMax-1)/store.PartsMax)
	return int(max(1, (p.Size+size-1)/size)), size
}

// copyRanges sends a version in parts of the import's own choice, which gives it a new ETag.
func (b *bucket) copyRanges(ctx context.Context, p *pair) error {
	count, size := rangesOf(p)
	err := b.copyParts(ctx, p, count, size)
	if err == nil {
		b.newETag(p, errLayout.Error())
	}
	return err
}

// part is a part that was sent.
type part struct {
	etag        string
	first, size int64
}

// copyParts sends a version in count parts. If size is 0 they are the source's own, which reproduces the
// ETag. Otherwise they are ranges of that size.
func (b *bucket) copyParts(ctx context.Context, p *pair, count int, size int64) (err error) {
	source, _, err := b.from.do(ctx, b.read(http.MethodHead, p))
	if s := s3client.StatusOf(err); s == http.StatusBadRequest || s == http.StatusForbidden { // only a GET tells why
		if probeErr := b.probe(ctx, p); probeErr != nil {
			err = probeErr
		}
	}
	if err != nil {
		return err
	}
	h, err := b.headers(ctx, p, source)
	if err != nil {
		return err
	}
	complete, verifiable := b.write(replicator.ActionComplete, p, h), size == 0 && b.verifiable(p, source)
	if verifiable {
		complete.Query.Set("etag", p.ETag)
	}
	err = b.uploadParts(ctx, p, b.attributes(source), complete, count, func(ctx context.Context, to *uploader, put s3client.Call, number int, sent *part) error {
		return b.copyPart(ctx, p, to, put, number, size, sent)
	})
	if err == nil && size == 0 && !verifiable && !b.opt.IgnoreETags {
		b.newETag(p, notADigest)
	}
	return err
}

// partSender sends the data of a part with the call put.
type partSender func(ctx context.Context, to *uploader, put s3client.Call, number int, sent *part) error

// uploadParts runs a multipart upload, and aborts it after an error.
func (b *bucket) uploadParts(ctx context.Context, p *pair, attributes http.Header, complete s3client.Call, count int, send partSender) (err error) {
	id, err := b.createUpload(ctx, p, attributes)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			b.abortUpload(ctx, p, id, nil)
		}
	}()
	parts := make([]part, count)
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(partsAtOnce)
	for i := 0; i < count && groupCtx.Err() == nil; i++ {
		group.Go(func() error {
			to := &uploader{bucket: b, version: p, created: attributes}
			return retry(groupCtx, func() error { return send(groupCtx, to, b.partCall(p, id, i+1), i+1, &parts[i]) })
		})
	}
	err = group.Wait()
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	complete.Query.Set(replicator.ParameterUpload, id)
	if complete.Body, err = partList(parts, p.Size); err != nil {
		return err
	}
	_, _, err = b.to.do(ctx, complete)
	return err
}

func (b *bucket) createUpload(ctx context.Context, p *pair, attributes http.Header) (id string, err error) {
	var upload struct {
		ID string `xml:"UploadId"`
	}
	start := s3client.Call{Method: http.MethodPost, Bucket: b.name, Key: p.copyKey(), Query: url.Values{"uploads": {""}}, Header: attributes}
	_, err = b.to.decode(ctx, start, "InitiateMultipartUploadResult", &upload)
	return upload.ID, err
}

func (b *bucket) partCall(p *pair, upload string, number int) s3client.Call {
	return s3client.Call{Method: http.MethodPut, Bucket: b.name, Key: p.copyKey(), Query: optional("uploadId", upload, "partNumber", strconv.Itoa(number))}
}

// abortUpload tries to end an upload. Once ctx has ended, it tries only briefly.
func (b *bucket) abortUpload(ctx context.Context, p *pair, id string, h http.Header) {
	abort := s3client.Call{Method: http.MethodDelete, Bucket: b.name, Key: p.copyKey(), Query: optional("uploadId", id), Header: h}
	_, _, err := b.to.do(ctx, abort)
	if err != nil && ctx.Err() != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_, _, err = b.to.do(ctx, abort)
	}
	if err != nil && s3client.StatusOf(err) != http.StatusNotFound {
		b.notice(Notice{Type: Note, Bucket: b.name, Key: p.copyKey(), Reason: "its multipart upload " + id + " is left at the destination: abort it"})
	}
}

// partList returns the document that completes an upload, if the parts cover the object exactly.
func partList(parts []part, size int64) ([]byte, error) {
	doc, end := []byte("<CompleteMultipartUpload>"), int64(0)
	for i, part := range parts {
		if part.first != end || part.size < store.PartBytesMin && i < len(parts)-1 {
			return nil, errLayout
		}
		end += part.size
		doc = fmt.Appendf(doc, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, part.etag)
	}
	if end != size {
		return nil, errLayout
	}
	return append(doc, "</CompleteMultipartUpload>"...), nil
}

// copyPart sends one part, and notes in sent which bytes the source has returned for it.
func (b *bucket) copyPart(ctx context.Context, p *pair, to *uploader, put s3client.Call, number int, size int64, sent *part) error {
	get := b.read(http.MethodGet, p)
	if size == 0 {
		get.Query.Set("partNumber", strconv.Itoa(number))
	} else if size < p.Size {
		first := int64(number-1) * size
		get.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", first, min(first+size, p.Size)-1))
	}
	opened := false
	err := b.transfer(ctx, p, get, func(source *http.Response) error {
		opened, *sent = true, part{size: source.ContentLength}
		_, rangeErr := fmt.Sscanf(source.Header.Get("Content-Range"), "bytes %d-", &sent.first)
		if rangeErr != nil && number > 1 || sent.size < 0 || sent.size > store.PutBytesMax {
			return errLayout
		}
		etag, err := to.upload(ctx, put, source.Body, sent.size)
		sent.etag = etag
		return err
	})
	if !opened && size == 0 && unknownParts(err) {
		return errLayout
	}
	return err
}

// unknownParts reports whether an error says that the source cannot return an object by its parts.
func unknownParts(err error) bool {
	s := s3client.StatusOf(err)
	return s == http.StatusBadRequest || s == http.StatusRequestedRangeNotSatisfiable || s == http.StatusNotImplemented
}
