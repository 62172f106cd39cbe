package s3gw

import (
	"net/http"

	"ashlar/placement/topology"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// subscribe changes the setting of a reader of the bucket's feed; see store.Subscribe.
func (c *call) subscribe(r store.Reader, fn func(store.Access) ([]byte, error)) error {
	return withBucketOrNil(c.backend().Subscribe(c.ctx, string(c.bucket), r, fn), c.bucket)
}

// unsubscribe is the handler that removes a reader and its setting.
func unsubscribe(reader string) func(*call) error {
	return func(c *call) error {
		if err := c.subscribe(store.Reader{Name: reader}, func(store.Access) ([]byte, error) { return nil, nil }); err != nil {
			return err
		}
		return c.empty(http.StatusNoContent)
	}
}

// feedOf opens the bucket's feed for a reader. If that is not subscribed, it fails with the error code
// missing.
func (c *call) feedOf(reader string, missing *s3.Error) (*store.Feed, error) {
	feed, err := c.s.backend.OpenFeed(c.ctx, string(c.bucket))
	if err != nil {
		return nil, withBucket(err, c.bucket)
	}
	if b := feed.Bucket(); b.Setting(reader) != nil {
		return feed, nil
	}
	return nil, missing.With("BucketName", string(c.bucket))
}

// setChanges starts or stops the recording. It is a POST because a gateway that does not
// know the subresource would take a PUT or a DELETE for one of the bucket.
func setChanges(c *call) error {
	switch action := c.query.Value(changes.Subresource); action {
	case "start":
	case "stop":
		return unsubscribe(changes.Reader)(c)
	default:
		return invalidArgument(changes.Subresource, action, "Want start or stop.")
	}
	before, err := c.s.backend.Setting(c.ctx, string(c.bucket), changes.Reader)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	r, err := changes.ParseLimits(string(before))
	if err != nil {
		return err
	}
	if r, err = changes.ParseReader(c.query, r); err != nil {
		return s3.E(s3.InvalidArgument, err.Error())
	}
	limits := changes.Limits(r)
	err = c.subscribe(r, func(a store.Access) ([]byte, error) {
		if now := string(a.Setting(changes.Reader)); now != string(before) && now != limits {
			return nil, s3.E(s3.OperationAborted, "Another request has changed the limits meanwhile. Try again.")
		}
		return []byte(limits), nil
	})
	if err != nil {
		return err
	}
	c.set(changes.LimitsHeader, limits)
	return c.empty(http.StatusNoContent)
}

func getChanges(c *call) error {
	req, err := changes.ParseRequest(c.query)
	if err != nil {
		return s3.E(s3.InvalidArgument, err.Error())
	}
	req.BarePositions = !c.s.supports(topology.Level7)
	feed, err := c.feedOf(changes.Reader, s3.E(s3.NoSuchConfiguration,
		"The changes of this bucket are not recorded. Start that with `ashlar changes "+string(c.bucket)+" --start` or POST ?"+changes.Subresource+"=start."))
	if err != nil {
		return err
	}
	return c.respondWithLines(func(out *lines) error { return changes.Stream(c.ctx, feed, req, feedLines{out}) })
}

// feedLines removes from a feed what policies forbid its reader to know about individual objects.
type feedLines struct{ *lines }

// Line implements changes.Output.
func (f feedLines) Line(v any) error {
	l := v.(*changes.Line)
	versions := []*changes.Version{l.Object}
	for _, e := range l.Versions {
		versions = append(versions, e.Before, e.After)
	}
	for _, version := range versions {
		if version == nil || version.DeleteMarker {
			continue
		}
		reader, err := f.reader()
		if err != nil {
			return err
		}
		o := &store.Object{Key: l.Key, Version: version.ID, Attributes: store.Attributes{Tags: version.Tags}}
		for _, part := range feedParts {
			if denied, err := reader.deniesOn(o, part.actions...); err != nil {
				return err
			} else if denied {
				version.Withhold(part.name)
			}
		}
	}
	return f.lines.Line(l)
}

var feedParts = []struct {
	name    string
	actions []string
}{{changes.Metadata, readContent}, {changes.Tags, readTags}, {changes.Retention, readRetention}, {changes.LegalHold, readHold}}
