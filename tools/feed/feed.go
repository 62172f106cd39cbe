// Package feed is the client of a bucket's change feed, as `ashlar changes` uses it.
//
// It starts and stops the recording, and reads the lines that s3gw/changes describes. When a response
// breaks off it asks again from the last position, so its caller sees one stream across restarts of
// gateways and elections. A snapshot that breaks off starts again with a new snapshot-begin line.
package feed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"ashlar"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

const (
	retryEvery = time.Second
	startMax   = time.Minute
	// retriesMax bounds the attempts without a new position of a reader that does not follow.
	retriesMax = 10
)

// NotRecorded reports whether the error says that the bucket's feed is not started.
func NotRecorded(err error) bool { return signed.HasCode(err, "NoSuchConfiguration") }

// Start has the changes of a bucket recorded, or changes how many are kept.
func Start(ctx context.Context, c *signed.Client, bucket string, keep time.Duration, keepChanges uint64) error {
	_, err := Change(ctx, c, bucket, &keep, &keepChanges)
	return err
}

// Change is Start that leaves a limit which is nil as it is. It returns the limits that apply.
func Change(ctx context.Context, c *signed.Client, bucket string, keep *time.Duration, keepChanges *uint64) (store.Reader, error) {
	q := url.Values{changes.Subresource: {"start"}}
	if keep != nil {
		q.Set("keep", keep.String())
	}
	if keepChanges != nil {
		q.Set("keep-changes", fmt.Sprint(*keepChanges))
	}
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	resp, err := c.Send(ctx, signed.Call{Method: http.MethodPost, Bucket: bucket, Query: q})
	if err != nil {
		return store.Reader{}, err
	}
	resp.Body.Close()
	r, err := changes.ParseLimits(resp.Header.Get(changes.LimitsHeader))
	// A gateway of version 6 sends no header, and uses the defaults for what is omitted.
	r.Keep, r.KeepChanges = *cmp.Or(keep, &r.Keep), *cmp.Or(keepChanges, &r.KeepChanges)
	return r, err
}

// Stop ends what Start began.
func Stop(ctx context.Context, c *signed.Client, bucket string) error {
	return c.Do(ctx, http.MethodPost, bucket, url.Values{changes.Subresource: {"stop"}})
}

// objectLine is how the lines of a snapshot begin, which have no position to look for.
var objectLine = []byte(`{"type":"` + changes.Object + `",`)

// Read calls each with the type and the text of every line, until the End line or the end of
// ctx. interrupted is told when the connection was lost and is tried again.
func Read(ctx context.Context, c *signed.Client, bucket string, req changes.Request, interrupted func(error), each func(kind string, line []byte) error) error {
	var began, ended bool
	for failed := 0; ; {
		err := c.Lines(ctx, bucket, req.Query(), func(text []byte) error {
			l := struct{ Type, Position string }{Type: changes.Object}
			if !bytes.HasPrefix(text, objectLine) {
				if err := json.Unmarshal(text, &l); err != nil {
					return fmt.Errorf("%s sent a line that is none of a feed: %w", c.Endpoint, err)
				}
			}
			began, ended = true, l.Type == changes.End
			if l.Type == changes.SnapshotBegin {
				req.From = "" // the caller has dropped the state that belongs to it
			} else if l.Position != "" && l.Position != req.From {
				req.From, failed = l.Position, 0
			}
			return each(l.Type, text)
		})
		switch {
		case err != nil && !signed.Transient(err):
			return err
		case ended:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case !began && err != nil:
			return err
		case !req.Follow && failed == retriesMax:
			return errors.Join(fmt.Errorf("the feed of %s was not read to its end", bucket), err)
		case err != nil && failed == 0:
			interrupted(err)
		}
		if err != nil || !req.Follow {
			failed++
		}
		if err := ashlar.Sleep(ctx, retryEvery); err != nil {
			return err
		}
	}
}
