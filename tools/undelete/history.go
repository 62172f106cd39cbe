package undelete

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"ashlar/s3gw/changes"
	"ashlar/tools/feed"
)

// historyVersionsMax bounds the memory of a history.
const historyVersionsMax = 10_000_000

// history holds digests of the versions that some changes made.
type history map[[16]byte]struct{}

// digest includes the time because the id "null" is given out again.
func digest(key, id string, modified time.Time) [16]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s %s", modified.Unix(), id, key))
	return [16]byte(sum[:])
}

func (h history) has(v *version) bool {
	_, ok := h[digest(v.Key, v.ID, v.LastModified)]
	return ok
}

func readHistory(ctx context.Context, b *bucket, req changes.Request) (history, error) {
	h := history{}
	err := feed.Read(ctx, b.client, b.name, req, func(error) {}, func(kind string, text []byte) error {
		if kind == changes.Gap {
			return reject("the history of bucket %s does not cover all the time since %s: choose a later --since, or leave out --actor and --gateway",
				b.name, req.Since.Format(time.RFC3339))
		}
		var l changes.Line
		if err := json.Unmarshal(text, &l); err != nil {
			return err
		}
		for _, e := range l.Versions {
			if e.After != nil && (e.Before == nil || !e.Before.Modified.Equal(e.After.Modified)) {
				h[digest(l.Key, e.After.ID, e.After.Modified)] = struct{}{}
			}
		}
		if len(h) > historyVersionsMax {
			return reject("more than %d versions match: run the command for several longer prefixes", historyVersionsMax)
		}
		return nil
	})
	if feed.NotRecorded(err) {
		err = reject("the changes of bucket %s are not recorded: leave out --actor and --gateway (`ashlar changes %[1]s --start` records them from now on)", b.name)
	}
	return h, err
}
