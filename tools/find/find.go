// Package find is the client of a bucket's search, as `ashlar find` uses it.
//
// It starts and stops the index, and reads the lines that s3gw/search describes. It waits for an index
// that is being built. It asks again only while it has passed on no match, because a second response
// is as of another position. A response without its last line is an error.
package find

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"time"

	"ashlar"
	"ashlar/s3gw/search"
	"ashlar/tools/signed"
)

const (
	askEvery = 250 * time.Millisecond
	// retriesMax bounds the failed attempts in a row.
	retriesMax = 8
)

// NoIndex reports whether the error says that the bucket's index is not started.
func NoIndex(err error) bool { return signed.HasCode(err, "NoSuchConfiguration") }

// Set does "start", "stop" or "rebuild" to the index of a bucket. It does not wait for a build.
func Set(ctx context.Context, c *signed.Client, bucket, action string) error {
	return c.Do(ctx, http.MethodPost, bucket, url.Values{search.Subresource: {action}})
}

// Search calls each with the Object lines that meet the conditions, and with the End line. Until the
// index is ready, it calls each with a Building line several times a second. An error of each ends it.
func Search(ctx context.Context, c *signed.Client, bucket string, conditions url.Values, each func(*search.Line) error) error {
	query := url.Values{search.Subresource: {""}}
	maps.Copy(query, conditions)
	for failed := 0; ; {
		last, err := ask(ctx, c, bucket, query, each)
		switch {
		case err != nil && !signed.Transient(err):
			return err
		case last.Summary != nil:
			return nil
		case last.Match != nil:
			return errors.Join(fmt.Errorf("the result is incomplete: search again, or continue after the key %q", last.Key), err)
		case last.Progress != nil:
			failed = 0
		case failed == retriesMax:
			return errors.Join(fmt.Errorf("the search of %s got no response", bucket), err)
		default:
			failed++
		}
		if err := ashlar.Sleep(ctx, askEvery); err != nil {
			return err
		}
	}
}

// ask reads one response, and returns the last line that it passed on.
func ask(ctx context.Context, c *signed.Client, bucket string, query url.Values, each func(*search.Line) error) (last search.Line, err error) {
	err = c.Lines(ctx, bucket, query, func(text []byte) error {
		var l search.Line
		if err := json.Unmarshal(text, &l); err != nil {
			return fmt.Errorf("%s sent a line that is none of a search: %w", c.Endpoint, err)
		}
		if l.Type == search.Object && l.Match != nil || l.Type == search.End && l.Summary != nil || l.Type == search.Building && l.Progress != nil {
			last = l
			return each(&l)
		}
		return nil
	})
	return last, err
}
