// Package changes is the change feed of a bucket as clients read it: lines of JSON.
//
// Stream turns a store.Feed into lines: a snapshot where the reader has no position that the feed reaches
// back to, and then the changes. It knows neither HTTP nor who may read. The gateway calls it, and the
// tools decode its types. Fields and types of [Line] are added, never removed.
//
// # HTTP API
//
// Requests are signed with Signature Version 4. Times are RFC 3339.
//
//	GET  /BUCKET?x-ashlar-changes        with from, follow, prefix, since, until, actor, gateway
//	POST /BUCKET?x-ashlar-changes=start  with keep, keep-changes
//	POST /BUCKET?x-ashlar-changes=stop
//
// A response with follow has a line at least every 5 seconds, and ends after five minutes. Any
// response may end early: without an End line, repeat the request from your position. A gateway
// serves 64 responses at once, and 64 more to users who have fewer than four. Beyond that it
// returns 503 SlowDown.
//
// A PUT to a versioned bucket has two edits: the new version, and the previous latest one.
// Metadata bytes that are not UTF-8 become U+FFFD.
package changes

import (
	"time"

	"ashlar/s3gw/store"
)

// The types of lines.
const (
	// SnapshotBegin tells the reader to forget what it has. Lines of type Object follow.
	SnapshotBegin = "snapshot-begin"
	Object        = "object"
	SnapshotEnd   = "snapshot-end"
	Change        = "change"
	// Gap says that a history lacks changes that were not recorded or are not kept.
	Gap = "gap"
	// Position says how far the feed was read, where no change says so.
	Position = "position"
	// End is the last line of a complete response.
	End = "end"
)

// Line is one line of the feed.
type Line struct {
	Type string `json:"type"`
	// Position is where to continue once this line is processed.
	Position string `json:"position,omitempty"`
	Reason   string `json:"reason,omitempty"`

	Key    string   `json:"key,omitempty"`
	Object *Version `json:"object,omitempty"`

	Time      time.Time `json:"time,omitzero"`
	Operation string    `json:"operation,omitempty"`
	Actor     string    `json:"actor,omitempty"`
	Gateway   string    `json:"gateway,omitempty"`
	Source    string    `json:"source,omitempty"`
	Request   string    `json:"request,omitempty"`
	Versions  []Edit    `json:"versions,omitempty"`
}

// Edit is what a change did to one version. Before is nil if it is new, After if it is gone.
type Edit struct {
	Before *Version `json:"before,omitempty"`
	After  *Version `json:"after,omitempty"`
}

// Version is a version of an object, or a delete marker.
type Version struct {
	ID           string            `json:"version"`
	Latest       bool              `json:"latest"`
	DeleteMarker bool              `json:"delete_marker,omitempty"`
	Size         uint64            `json:"size"`
	ETag         string            `json:"etag,omitempty"`
	Modified     time.Time         `json:"modified"`
	ContentType  string            `json:"content_type,omitempty"`
	StorageClass string            `json:"storage_class,omitempty"`
	Metadata     map[string]string `json:"metadata,omitempty"`
	Tags         map[string]string `json:"tags,omitempty"`
	LockMode     string            `json:"lock_mode,omitempty"`
	RetainUntil  time.Time         `json:"retain_until,omitzero"`
	LegalHold    string            `json:"legal_hold,omitempty"`
	// Withheld names the parts that a policy denies the reader.
	Withheld []string `json:"withheld,omitempty"`
}

// The parts of a Version that a listing does not have.
const (
	Metadata  = "metadata"
	Tags      = "tags"
	Retention = "retention"
	LegalHold = "legal_hold"
)

// Withhold removes a part, and says so.
func (v *Version) Withhold(part string) {
	switch part {
	case Metadata:
		v.ContentType, v.Metadata = "", nil
	case Tags:
		v.Tags = nil
	case Retention:
		v.LockMode, v.RetainUntil = "", time.Time{}
	case LegalHold:
		v.LegalHold = ""
	}
	v.Withheld = append(v.Withheld, part)
}

// VersionOf is nil for nil.
func VersionOf(o *store.Object) *Version {
	if o == nil {
		return nil
	}
	return &Version{
		ID: o.Version, Latest: o.Latest, DeleteMarker: o.DeleteMarker, Size: o.Bytes, ETag: o.ETag, Modified: o.Modified,
		ContentType: o.ContentType, StorageClass: o.StorageClass, Metadata: o.User, Tags: o.Tags,
		LockMode: string(o.Lock.Mode), RetainUntil: o.Lock.Until, LegalHold: o.Lock.Hold,
	}
}

func lineOf(c *store.Change, position string) *Line {
	l := &Line{
		Type: Change, Position: position, Key: c.Key, Time: c.At, Operation: c.Origin.Operation,
		Actor: c.Origin.Actor, Gateway: c.Origin.Host, Source: c.Origin.Source, Request: c.Origin.Request,
	}
	for _, e := range c.Edits {
		l.Versions = append(l.Versions, Edit{VersionOf(e.Before), VersionOf(e.After)})
	}
	return l
}
