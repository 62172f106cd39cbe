package importer

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"ashlar"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/tools/signed"
)

// An object or part that needs longer than the time between two cuts would never arrive in one request.
// So after an interruption it travels in chunks, which the destination assembles as it does for replication.

// chunkBytes is more than a cluster stores as copies by default.
const chunkBytes = 1280 * ashlar.KiB

// uploader stores one object or part at the destination, through all attempts.
type uploader struct {
	*bucket
	version *pair
	// created has the headers of the multipart upload that the part belongs to. It is nil for an object.
	created     http.Header
	interrupted bool
}

// upload makes one attempt with the call put. It returns the ETag if that stores a part.
func (u *uploader) upload(ctx context.Context, put s3client.Call, body io.Reader, length int64) (etag string, err error) {
	if u.interrupted && length <= chunkBytes {
		return u.putBuffered(ctx, put, body, length)
	}
	if u.interrupted && u.to.contact.assembles.Load() {
		etag, err = u.putChunks(ctx, put, body, length)
		if s3client.StatusOf(err) == 0 || s3client.Transient(err) && !s3client.IsFull(err) {
			return etag, err
		}
		// The destination may lack the space or the quota to hold the content twice. This error leads to
		// another attempt, in one request.
		u.interrupted = false
		return "", s3client.ConnError{Err: err}
	}
	h, err := u.to.upload(ctx, put, body, length)
	u.interrupted = linkFailed(err)
	return h.Get("Etag"), err
}

func linkFailed(err error) bool {
	status := s3client.StatusOf(err)
	return errors.As(err, &s3client.ConnError{}) || signed.HasCode(err, "RequestTimeout") ||
		status == http.StatusBadGateway || status == http.StatusGatewayTimeout
}

// putBuffered sends the next bytes of a body from memory. Repetitions run one at a time, so after a cut
// the first of them has the link to itself.
func (u *uploader) putBuffered(ctx context.Context, put s3client.Call, body io.Reader, length int64) (etag string, _ error) {
	put.Body = make([]byte, length)
	if _, err := io.ReadFull(body, put.Body); err != nil {
		return "", s3client.ConnError{Err: fmt.Errorf("the source cannot be read: %w", err)}
	}
	send := func() error {
		h, err := u.to.upload(ctx, put, nil, 0)
		etag = h.Get("Etag")
		return err
	}
	err := send()
	if s3client.Transient(err) {
		u.to.repeating <- struct{}{}
		err = retry(ctx, send)
		<-u.to.repeating
	}
	return etag, err
}

func (u *uploader) putChunks(ctx context.Context, put s3client.Call, body io.Reader, length int64) (etag string, _ error) {
	like := u.created
	if like == nil {
		like = put.Header
	}
	id, err := u.createUpload(ctx, u.version, u.attributes(like))
	if err != nil {
		return "", err
	}
	defer u.abortUpload(ctx, u.version, id, http.Header{replicator.ChunksHeader: {"1"}})
	sum := md5.New()
	for number, left := 1, length; left > 0; number, left = number+1, left-chunkBytes {
		if _, err := u.putBuffered(ctx, u.partCall(u.version, id, number), io.TeeReader(body, sum), min(left, chunkBytes)); err != nil {
			return "", err
		}
	}
	if want := put.Header.Get("Content-Md5"); want != "" && want != base64.StdEncoding.EncodeToString(sum.Sum(nil)) {
		return "", &s3client.Error{Code: "BadDigest"}
	}
	return u.assemble(ctx, put, id, length)
}

// assemble has the effect of put, with the chunks of an upload as its content.
func (u *uploader) assemble(ctx context.Context, put s3client.Call, chunks string, length int64) (etag string, _ error) {
	call := u.write(replicator.ActionAssemble, u.version, put.Header.Clone())
	call.Header.Del("Content-Md5")
	call.Query.Set(replicator.ParameterChunks, chunks)
	call.Query.Set(replicator.ParameterBytes, strconv.FormatInt(length, 10))
	if put.Query.Has("uploadId") {
		call.Query.Set(replicator.ParameterUpload, put.Query.Get("uploadId"))
		call.Query.Set(replicator.ParameterPart, put.Query.Get("partNumber"))
	}
	var result struct{ ETag string }
	err := retry(ctx, func() error {
		resp, err := u.to.open(ctx, call)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		return s3client.Decode(resp, &result)
	})
	return result.ETag, err
}
