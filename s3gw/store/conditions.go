package store

import (
	"bytes"
	"slices"
	"time"

	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// matches reports whether the list of ETags names the given one.
func matches(list []string, etag string) bool {
	return slices.Contains(list, "*") || slices.Contains(list, etag)
}

// ConditionalError is ErrPreconditionFailed or ErrConflict, and names the header whose
// condition was not met.
type ConditionalError struct {
	Header string
	Err    error
}

func (e *ConditionalError) Error() string { return e.Header + ": " + e.Err.Error() }

func (e *ConditionalError) Unwrap() error { return e.Err }

func unmet(header string) error { return &ConditionalError{header, ErrPreconditionFailed} }

// copySourcePrefix begins the names of the headers that are conditions of a source.
const copySourcePrefix = "x-amz-copy-source-"

// judgeWrite says whether a write may replace what is there: current is nil
// if the key has no object. The times of Conditions belong to reads only.
func judgeWrite(c Conditions, exists bool, etag string) error {
	if len(c.IfMatch) > 0 {
		if !exists {
			return ErrNoSuchKey
		}
		if !matches(c.IfMatch, etag) {
			return unmet("If-Match")
		}
	}
	if len(c.IfNoneMatch) > 0 && exists && matches(c.IfNoneMatch, etag) {
		return unmet("If-None-Match")
	}
	return nil
}

// checkVersioned evaluates Conditions.Versioned. The transaction depends on the versioning that it sees.
func checkVersioned(ch *keytxn.Change, c Conditions) error {
	if c.Versioned && !rowconv.VersioningEnabled(ch.Versioning) {
		return keytxn.ErrUnversioned
	}
	return nil
}

// judgeCompletion is judgeWrite for an upload, whose conditions are also about the time
// since it began: they cannot be met once somebody else has changed the key.
func judgeCompletion(c Conditions, cur *keytxn.Version, up *openUpload) error {
	if err := judgeWrite(c, cur.Live(), cur.ETag()); err != nil {
		return err
	}
	if up.covers == nil || bytes.Equal(up.covers, cur.Row.GetVersion()) {
		return nil
	}
	switch {
	case len(c.IfMatch) > 0:
		return &ConditionalError{"If-Match", ErrConflict}
	case len(c.IfNoneMatch) > 0:
		return &ConditionalError{"If-None-Match", ErrConflict}
	}
	return nil
}

// judgeDelete says whether a deletion may take what is there, by its size and
// time.
func judgeDelete(c Conditions, there *row.Object) error {
	if there == nil {
		return nil
	}
	if c.IfBytes != nil && *c.IfBytes != there.Bytes {
		return unmet("x-amz-if-match-size")
	}
	if c.IfModifiedAt != nil && !rowconv.FromNS(there.ModifiedNs).Truncate(time.Second).Equal(c.IfModifiedAt.Truncate(time.Second)) {
		return unmet("x-amz-if-match-last-modified-time")
	}
	return nil
}

// judgeSource says whether the source of a copy may be read. As HTTP has it,
// an ETag condition overrules the date condition of the same direction. Dates
// have whole seconds.
func judgeSource(c Conditions, etag string, modified time.Time) error {
	modified = modified.Truncate(time.Second)
	switch {
	case len(c.IfMatch) > 0:
		if !matches(c.IfMatch, etag) {
			return unmet(copySourcePrefix + "If-Match")
		}
	case c.IfUnmodifiedSince != nil && modified.After(*c.IfUnmodifiedSince):
		return unmet(copySourcePrefix + "If-Unmodified-Since")
	}
	switch {
	case len(c.IfNoneMatch) > 0:
		if matches(c.IfNoneMatch, etag) {
			return unmet(copySourcePrefix + "If-None-Match")
		}
	case c.IfModifiedSince != nil && !modified.After(*c.IfModifiedSince):
		return unmet(copySourcePrefix + "If-Modified-Since")
	}
	return nil
}
