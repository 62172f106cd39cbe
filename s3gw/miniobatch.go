package s3gw

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"

	"ashlar/s3gw/bulk"
	"ashlar/s3gw/internal/minio/batchupload"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// wantsExtraction is false for the copy of an archive that was stored with that header as metadata.
func (c *call) wantsExtraction() bool { return c.isTrue(batchupload.Header) && !c.wantsVerbatimKeys() }

// putArchive stores the entries of a batch upload of MinIO's SDKs, and not the archive. It writes nothing
// until the entire body is verified, and succeeds only if every entry was stored.
func putArchive(c *call) error {
	if err := c.admitExtension(batchupload.Header); err != nil {
		return err
	}
	objects, err := batchupload.Read(c.body, c.r.Header, c.reserveMore)
	if err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, c.body); err != nil { // its end verifies it
		return err
	}
	turn, err := c.s.bulks.Take(c.ctx, c.owner(), bulkWritesAtOnce)
	if err != nil {
		return err
	}
	defer turn.Release()
	if err := c.writeEntries(objects); err != nil {
		return err
	}
	sum, _ := c.body.Sums()
	c.set("ETag", fmt.Sprintf(`"%x"`, sum))
	return c.empty(http.StatusOK)
}

// writeEntries tries all objects, and reports the first failure.
func (c *call) writeEntries(objects []bulk.Object) error {
	// Each entry takes its bytes out of the request's count. Unpacked, they can exceed it.
	defer func() { c.received.bytes.Store(max(0, c.received.bytes.Load())) }()
	shared, failures := store.NewSharedCommits(), make([]*s3.Error, len(objects))
	each(len(objects), bulkWritesAtOnce, func(i int) {
		o := objects[i]
		o.Header = c.entryHeaders(&o)
		failures[i] = c.writeOne(shared, &o).failed
	})
	first := slices.IndexFunc(failures, func(e *s3.Error) bool { return e != nil })
	if first < 0 {
		return nil
	}
	e := *failures[first]
	failures = slices.DeleteFunc(failures, func(e *s3.Error) bool { return e == nil })
	e.Message = fmt.Sprintf("%d of the archive's %d entries failed, and the others were stored. The first is %.200q: %s",
		len(failures), len(objects), objects[first].Key, e.Text())
	return &e
}

// entryHeaders adds the request's encryption, lock, class, tags and so on to an entry's own headers.
func (c *call) entryHeaders(o *bulk.Object) http.Header {
	h := o.Header.Clone()
	for name, values := range c.r.Header {
		if isPerObject(name) && !batchupload.IsOption(name) && h[name] == nil {
			h[name] = values
		}
	}
	sum := md5.Sum(o.Data) // a write with a lock needs a digest
	h.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	return h
}
