package s3gw

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// How content that another cluster has sent in chunks becomes a replica, or a part of one.

const blankEvery = 15 * time.Second

// assembleReplica serves replicator.ActionAssemble.
func (c *call) assembleReplica(r *store.Replica) error {
	text := c.query.Value(replicator.ParameterBytes)
	length, err := strconv.ParseInt(text, 10, 64)
	if err != nil || length <= 0 {
		return invalidArgument(replicator.ParameterBytes, text, "Want the length of the content.")
	}
	save, err := c.assemblyTarget(r)
	if err != nil {
		return err
	}
	a, err := c.access(c.bucket)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	chunks, err := store.OpenParts(c.ctx, c.store(), string(c.bucket), string(c.key), c.query.Value(replicator.ParameterChunks), uint64(length))
	if err != nil {
		return c.withKey(err)
	}
	defer chunks.Close()
	content, err := c.bodyOf(chunks, length)
	if err != nil {
		return err
	}
	defer content.release()
	c.identifyBucket(&a.Bucket)
	var etag string
	c.keepOpen("application/xml", func() { etag, err = save(content) })
	if errors.Is(err, store.ErrReplicaExists) {
		err = c.mergeReplica(r)
	}
	return c.sendAssembled(etag, c.replicaError(err))
}

// assemblyTarget returns what stores the content: as the part that the request names, or else as the version.
func (c *call) assemblyTarget(r *store.Replica) (func(store.Body) (etag string, _ error), error) {
	if upload, given := c.query.Get(replicator.ParameterUpload); given {
		number, err := partNumber(c.query.Value(replicator.ParameterPart))
		return func(content store.Body) (string, error) {
			p, err := c.backend().PutPart(c.ctx, string(c.bucket), string(c.key), upload, number, content)
			return p.ETag, err
		}, err
	}
	w, err := c.replicaWrite(r)
	return func(content store.Body) (string, error) {
		o, err := c.backend().PutObject(c.ctx, w, content)
		c.objectBytes = int64(o.Bytes)
		return o.ETag, err
	}, err
}

// abortOrDiscard aborts an upload. If a sender of replicas says that it has chunks, they are freed at once.
func (c *call) abortOrDiscard(upload string) error {
	if c.header(replicator.ChunksHeader) != "" && c.s.store != nil {
		allowed, err := c.judge(&right{action: "s3:ReplicateObject", bucket: c.bucket, key: c.key})
		if allowed && err == nil {
			return store.DiscardChunks(c.ctx, c.store(), string(c.bucket), string(c.key), upload)
		}
	}
	return c.backend().AbortUpload(c.ctx, string(c.bucket), string(c.key), upload)
}

// bodyOf returns stored content as a body that must match the request's checksum.
func (c *call) bodyOf(content io.Reader, length int64) (*body, error) {
	alg, sum, err := s3.ChecksumOf(c.r.Header)
	if err != nil {
		return nil, err
	}
	b := &body{src: storedContent{content}, length: length, md5: pooledHash(&md5Pool)}
	if alg != nil {
		b.sumWith(alg)
		b.want = sum.Value
	}
	return b, nil
}

// storedContent keeps a failed read from being reported as the client's incomplete body.
type storedContent struct{ from io.Reader }

func (s storedContent) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	if err != nil && err != io.EOF {
		err = s3.Classify(err)
	}
	return n, err
}

// sendAssembled responds with the result. As in S3, an error follows the status 200 if that was sent already.
func (c *call) sendAssembled(etag string, err error) error {
	w := &s3.Writer{}
	switch {
	case err == nil:
		w.Begin("AssembleResult")
		w.ETag("ETag", etag)
		w.Close("AssembleResult")
	case !c.wrote:
		return err
	default:
		c.failed = c.s.toClient(s3.Classify(err))
		w.Begin("Error")
		w.Text("Code", c.failed.Code.String())
		w.Text("Message", c.failed.Message)
		w.Close("Error")
	}
	c.endDocument("application/xml", w.B)
	return nil
}

// keepOpen runs work, which must not touch the response. If that takes long, it sends the status 200 and
// then blanks, so that neither the client nor a proxy times out.
func (c *call) keepOpen(contentType string, work func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var blanks sync.WaitGroup
	defer blanks.Wait()
	defer cancel()
	blanks.Go(func() {
		for ashlar.Sleep(ctx, blankEvery) == nil {
			if !c.wrote {
				c.set("Content-Type", contentType)
				c.set("X-Accel-Buffering", "no") // else nginx holds them back
				c.writeHead(http.StatusOK)
			}
			c.sendTrace(bytes.NewBufferString(" "))
		}
	})
	work()
}

// endDocument sends a document, also behind the blanks of keepOpen.
func (c *call) endDocument(contentType string, doc []byte) {
	if c.wrote {
		c.sendTrace(bytes.NewBuffer(doc))
	} else {
		c.sendDocument(http.StatusOK, contentType, doc)
	}
}
