package s3gw

import (
	"errors"
	"net/http"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

// setSearch starts, drops or rebuilds the index. It is a POST for the reason that setChanges is.
func setSearch(c *call) error {
	switch action := c.query.Value(search.Subresource); action {
	case "start":
	case "stop":
		return unsubscribe(search.Reader.Name)(c)
	case "rebuild": // a new subscription has no rows
		if err := c.subscribe(search.Reader, func(store.Access) ([]byte, error) { return nil, nil }); err != nil {
			return err
		}
	default:
		return invalidArgument(search.Subresource, action, "Want start, stop or rebuild.")
	}
	if err := c.subscribe(search.Reader, func(store.Access) ([]byte, error) { return []byte("on"), nil }); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

func searchBucket(c *call) error {
	req, err := search.ParseRequestFor(c.query, c.s.classes())
	if err != nil {
		return s3.E(s3.InvalidArgument, err.Error())
	}
	command := "`ashlar find " + string(c.bucket)
	feed, err := c.feedOf(search.Reader.Name, s3.E(s3.NoSuchConfiguration,
		"This bucket has no search index. Start one with "+command+" --start` or POST ?"+search.Subresource+"=start."))
	if err != nil {
		return err
	}
	return c.respondWithLines(func(out *lines) error {
		req.Hide(func(key string, tags, metadata bool) (bool, error) {
			reader, err := out.reader()
			if err != nil {
				return false, err
			}
			for action, tested := range map[string]bool{"s3:GetObjectTagging": tags, "s3:GetObject": metadata} {
				if !tested {
					continue
				}
				if denied, err := reader.denies(&disclosure{right: right{action: action, bucket: c.bucket, key: s3.Key(key)}}, nil); denied || err != nil {
					return denied, err
				}
			}
			return false, nil
		})
		err := search.Answer(c.ctx, feed, req, out)
		switch {
		case errors.Is(err, search.ErrOvertaken):
			return &s3.Error{Code: s3.SlowDown, Message: "The index was dropped, or too much has changed, during the search. Try again.", RetryAfterSeconds: 1}
		case errors.Is(err, search.ErrUnreadable):
			return s3.E(s3.InvalidBucketState, "The search index is damaged or of a newer release. Upgrade this gateway, or run "+command+" --rebuild`.")
		}
		return err
	})
}
