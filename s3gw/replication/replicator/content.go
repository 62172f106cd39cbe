package replicator

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// Content in the wire format of replication. Package transfer decides what is sent when.

func (r *remote) begin(o *store.Object) *transfer.Transfer {
	t := r.target.link.Begin(&r.meter, fmt.Sprintf("key %q, version %s", o.Key, o.Replication.ID))
	r.transfers.add(o.Key, t)
	return t
}

// acceptsChunks reports whether the remote knows ActionAssemble.
func (r *remote) acceptsChunks() bool { return r.Native && r.target.assembles.Load() }

// putObject sends a version without parts in the request q.
func (r *remote) putObject(ctx context.Context, o *store.Object, q request) (response http.Header, err error) {
	err = r.begin(o).Once(ctx, int64(o.Bytes), func(pace transfer.Pace) (err error) {
		q.body, q.pace = r.content(ctx, o, 0, o.Bytes), pace
		response, err = r.do(ctx, q)
		return err
	})
	return response, err
}

// upload sends an object in the parts that it came in, so that it keeps its ETag, and calls
// complete with the list of the parts. sums are their checksums, or nil.
func (r *remote) upload(ctx context.Context, o *store.Object, h http.Header, sums [][]byte, complete func(id string, list content) error) (err error) {
	defer func() { r.endUploads(ctx, o, err) }()
	sh := &shipment{remote: r, object: o, creation: h.Clone()}
	if sums != nil {
		h.Set("X-Amz-Checksum-Algorithm", o.Checksum.Algorithm)
		h.Set("X-Amz-Checksum-Type", s3.ChecksumType(o.Checksum))
	}
	u, stored, err := r.resume(ctx, purpose{Key: o.Key, Version: o.Replication.ID}, h)
	if err != nil {
		return err
	}
	sh.uploadID = u.ID
	t, offset := r.begin(o), uint64(0)
	var missing []transfer.Part
	for i, length := range o.PartBytes {
		p := shippedPart{offset: offset, bytes: length}
		if sums != nil {
			p.header = withChecksum(http.Header{}, &store.Checksum{Algorithm: o.Checksum.Algorithm, Value: sums[i]})
		}
		if has, ok := stored[i+1]; ok && has.Size == int64(length) {
			p.etag = has.ETag
			t.Skip(has.Size)
		} else {
			missing = append(missing, transfer.Part{Index: i, Bytes: int64(length)})
		}
		sh.parts = append(sh.parts, p)
		offset += length
	}
	if err := t.Send(ctx, missing, sh); err != nil {
		return err
	}
	if err := complete(u.ID, sh.partList(sums)); err != nil {
		return err
	}
	r.uploads.remove(u)
	return nil
}

// shipment is the content of a version. It is a transfer.Receiver.
type shipment struct {
	*remote
	object *store.Object
	// creation has the headers that begin an upload of chunks.
	creation http.Header
	// uploadID is empty for a version without parts, which only Ashlar gets this way.
	uploadID string
	parts    []shippedPart
}

type shippedPart struct {
	offset, bytes uint64
	header        http.Header // of the request that stores it
	etag          string      // at the remote
}

func (sh *shipment) partList(sums [][]byte) content {
	return document("CompleteMultipartUpload", func(w *s3.Writer) {
		for i, p := range sh.parts {
			w.Open("Part")
			w.Int("PartNumber", int64(i+1))
			w.Text("ETag", `"`+p.etag+`"`)
			if sums != nil {
				w.Text(s3.AlgorithmOf(sh.object.Checksum.Algorithm).Element, base64.StdEncoding.EncodeToString(sums[i]))
			}
			w.Close("Part")
		}
	})
}

func partQuery(upload string, number int) url.Values {
	return url.Values{"uploadId": {upload}, "partNumber": {strconv.Itoa(number)}}
}

func (sh *shipment) Put(ctx context.Context, part int, pace transfer.Pace) error {
	p := &sh.parts[part]
	q := request{key: sh.object.Key, header: p.header, body: sh.content(ctx, sh.object, p.offset, p.bytes), pace: pace}
	if sh.uploadID == "" {
		q.method, q.query = http.MethodPost, replicaQuery(ActionPut, sh.object)
		return native{sh.remote}.check(sh.do(ctx, q))
	}
	q.method, q.query = http.MethodPut, partQuery(sh.uploadID, part+1)
	h, err := sh.do(ctx, q)
	p.etag = s3.CleanETag(h.Get("Etag"))
	return err
}

func (sh *shipment) Chunks(ctx context.Context, part int) (transfer.Chunks, error) {
	if !sh.acceptsChunks() {
		return nil, nil
	}
	u, stored, err := sh.resume(ctx, purpose{sh.object.Key, sh.object.Replication.ID, part + 1}, sh.creation)
	if err != nil {
		return nil, err
	}
	return &uploadedChunks{sh, &sh.parts[part], u, stored}, nil
}

func (*shipment) Classify(err error) transfer.Failure {
	switch status := s3client.StatusOf(err); {
	case isPermanent(err):
		return transfer.Rejected
	case s3client.IsFull(err):
		return transfer.Full
	case errors.As(err, &s3client.ConnError{}), status == http.StatusBadGateway, status == http.StatusGatewayTimeout:
		return transfer.Interrupted
	}
	return transfer.Busy
}

// uploadedChunks are the transfer.Chunks of a part: the parts of an upload that is never completed.
type uploadedChunks struct {
	of     *shipment
	part   *shippedPart
	upload openUpload
	stored map[int]storedPart
}

func (c *uploadedChunks) Has(chunk transfer.Chunk) bool {
	return c.stored[chunk.Number].Size == chunk.Bytes
}

func (c *uploadedChunks) Put(ctx context.Context, chunk transfer.Chunk, pace transfer.Pace) error {
	body := c.of.content(ctx, c.of.object, c.part.offset+uint64(chunk.Offset), uint64(chunk.Bytes))
	_, err := c.of.do(ctx, request{method: http.MethodPut, key: c.upload.Key, query: partQuery(c.upload.ID, chunk.Number), body: body, pace: pace})
	return err
}

func (c *uploadedChunks) Assemble(ctx context.Context) error {
	query := replicaQuery(ActionAssemble, c.of.object)
	query.Set(ParameterChunks, c.upload.ID)
	query.Set(ParameterBytes, strconv.FormatUint(c.part.bytes, 10))
	if c.of.uploadID != "" {
		query.Set(ParameterUpload, c.of.uploadID)
		query.Set(ParameterPart, strconv.Itoa(c.upload.ChunksOf))
	}
	var result struct{ ETag string }
	q := request{method: http.MethodPost, key: c.upload.Key, query: query, header: c.part.header, document: &result}
	if err := (native{c.of.remote}).check(c.of.do(ctx, q)); err != nil {
		return err
	}
	c.part.etag = s3.CleanETag(result.ETag)
	_ = c.Drop(ctx) // otherwise they go at the end of the transfer
	return nil
}

func (c *uploadedChunks) Drop(ctx context.Context) error { return c.of.abort(ctx, c.upload) }
