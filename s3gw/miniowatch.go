package s3gw

import (
	"ashlar/s3gw/internal/minio/mcwatch"
	"ashlar/s3gw/internal/standby/sitesync"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const opWatch = "ListenBucketNotification"

// watchBucket serves `mc watch`.
func watchBucket(c *call) error {
	filter, err := mcwatch.ParseFilter(c.query)
	switch {
	case err != nil:
		return err
	case !c.s.minio:
		return needsMinIO("parameter " + mcwatch.Parameter)
	}
	if c.s.sites != nil && c.s.sites.Paired() { // a standby cannot start the feed
		if err := c.s.sites.Admit(c.ctx, sitesync.Access{Write: true}); err != nil {
			return err
		}
	}
	return c.respondWithLines(func(out *lines) error {
		return mcwatch.Follow(c.ctx, c.backend(), string(c.bucket), filter, watchLines{out})
	})
}

// watchLines implements mcwatch.Output.
type watchLines struct{ *lines }

// Event includes the metadata if the watcher may read the object.
func (w watchLines) Event(e *mcwatch.Event) error {
	c, err := w.reader()
	if err != nil {
		return err
	}
	allowed, err := c.judge(&right{action: "s3:GetObject", bucket: c.bucket, key: s3.Key(e.Change.Key)})
	if err != nil {
		return err
	}
	denied, err := c.deniesOn(&store.Object{Key: e.Change.Key, Version: e.Version.ID, Attributes: store.Attributes{Tags: e.Version.Tags}}, readContent...)
	if err != nil {
		return err
	}
	if c.known[c.bucket].Owner != c.who.Account.Canonical { // strangers do not learn who writes, and from where
		e.Change.Actor, e.Change.Source = "", ""
	}
	return w.Line(e.Message(string(c.bucket), c.s.region, allowed && !denied))
}

// KeepAlive sends an empty message only to clients that ask for one. The others pass it to the application.
func (w watchLines) KeepAlive() error {
	if w.c.query.Has("ping") {
		return w.Line(map[string]any{"Records": nil})
	}
	return w.buf.WriteByte(' ')
}
