package undelete

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// step is what a restore does to one key.
type step struct {
	// Result is the outcome if all goes well.
	Result Result
	// Current is the version that is covered, and Wanted the one that is copied with Header.
	Current, Wanted *version
	Header          http.Header
	InParts         bool
	// Guess is set for a delete marker on an object that may have existed at the time.
	Guess bool
	// Removed is what is known of a version that is Impossible, or nil.
	Removed *removal
}

func (s *step) sortKey() string { return s.Result.Key }
func (s *step) changes() bool   { return s.Result.Type == Restored || s.Result.Type == Deleted }

// Why a version cannot be copied.
var (
	errGone        = errors.New("no longer exists")
	errCustomerKey = errors.New("is encrypted with a customer's key (SSE-C): copy it with that key")
)

// plan decides about every key, and changes nothing.
func (r *restore) plan(ctx context.Context, all *sorter[*evidence], steps *sorter[*step]) error {
	if err := r.findContradiction(all); err != nil {
		return err
	}
	complete, done := r.summary.Unproven == "", uint64(0)
	keys := func(start func(*evidence) error) error { return eachKey(all, start) }
	return inParallel(ctx, keys, func(ctx context.Context, e *evidence) error {
		s, err := r.planKey(ctx, e, complete)
		r.mu.Lock()
		defer r.mu.Unlock()
		if err := r.checkFailure(ctx, err); err != nil {
			return err
		}
		if err != nil {
			s = &step{Result: Result{Type: Failed, Key: e.Key, Reason: err.Error()}}
		}
		if e.Latest != nil {
			done++
		}
		if e.Current != nil && r.destination != r.source {
			done++
		}
		r.Progress.Set(done, r.keys, "planning: %d of %d keys", done, r.keys)
		if s == nil {
			return nil
		}
		r.summary.Keys[s.Result.Type]++
		if s.Result.Type == Unchanged {
			return nil
		}
		if s.Result.Type == Restored {
			r.summary.Bytes += s.Wanted.Size
		}
		if s.Guess {
			r.summary.UnprovenDeletes++
		}
		if s.Removed != nil && s.Removed.KeptAs != "" {
			r.kept.add(s.Removed.KeptUntil)
		}
		if s.changes() {
			r.guards.check(s, e.Versions)
		}
		return steps.add(s)
	})
}

// findContradiction precedes the plan, because a history that lacks one write proves nothing about any key.
func (r *restore) findContradiction(all *sorter[*evidence]) error {
	if r.summary.Unproven != "" {
		return nil
	}
	return eachKey(all, func(e *evidence) error {
		if r.summary.Unproven == "" && e.contradictsHistory(r.To) {
			r.summary.Unproven = fmt.Sprintf("the change feed lacks the last write of %q", e.Key)
		}
		return nil
	})
}

// planKey returns nil for a key that has no object, and had none.
func (r *restore) planKey(ctx context.Context, e *evidence, complete bool) (*step, error) {
	s := &step{Result: Result{Type: Unchanged, Key: e.Key}, Current: e.Current, Wanted: e.heldAt(complete)}
	var tags *string
	if complete && e.TagsKnown {
		tags = &e.Tags
	}
	switch {
	case s.Wanted.live():
		removed := e.removalOf(s.Wanted)
		err := errGone // only the history can tell a null version from one that replaced it within a second
		if removed == nil || s.Wanted.ID != store.NullVersion {
			err = r.planCopy(ctx, s, tags)
		}
		if errors.Is(err, errGone) || errors.Is(err, errCustomerKey) {
			return &step{Result: impossible(s, err, removed), Removed: removed}, nil
		}
		if err != nil {
			return nil, err
		}
	case s.Current.live():
		s.Result.Type, s.Result.Reason = Deleted, "it did not exist at that time"
		if s.Guess = !complete; s.Guess {
			s.Result.Reason = "it has no version from that time, but may have existed"
		}
	default:
		return nil, nil
	}
	if s.changes() && s.Current != nil && !s.Current.written().Before(r.summary.Until) {
		return &step{Result: Result{Type: Skipped, Key: e.Key, Reason: "it was changed after " + r.summary.Until.Format(time.RFC3339)}}, nil
	}
	if s.Guess && r.KeepUnproven {
		return &step{Result: Result{Type: Skipped, Key: e.Key, Reason: s.Result.Reason}}, nil
	}
	return s, nil
}

func impossible(s *step, cause error, removed *removal) Result {
	reason := fmt.Sprintf("version %s %v", s.Wanted.ID, cause)
	if removed != nil && removed.By != "" {
		reason = fmt.Sprintf("version %s was removed at %s (%s)", s.Wanted.ID, removed.At.UTC().Format(time.RFC3339), removed.By)
	}
	if s.Current.live() && s.Current.ETag == s.Wanted.ETag {
		reason += "; the current version has the same ETag"
	}
	result := Result{Type: Impossible, Key: s.Result.Key, Reason: reason}
	if removed != nil && removed.KeptAs != "" {
		result.StandbyVersion = removed.KeptAs
		result.Reason += fmt.Sprintf("; the standby site has it as version %s until %s", removed.KeptAs, removed.KeptUntil.UTC().Format(time.RFC3339))
	}
	return result
}

// planCopy makes the step a copy, unless the object is as it was. tags are those that it had, nil if unknown.
func (r *restore) planCopy(ctx context.Context, s *step, tags *string) (err error) {
	if r.destination == r.source && s.Current != nil && s.Current.is(s.Wanted) {
		if tags == nil {
			return nil
		}
		if now, err := r.source.tags(ctx, s.Wanted); err != nil || now == *tags {
			return err
		}
	}
	var read http.Header
	if s.Header, read, err = r.inspect(ctx, r.source, s.Wanted); err != nil {
		return err
	}
	retagged := tags != nil && *tags != s.Header.Get(tagging)
	if retagged {
		s.Header.Del(tagging)
		if *tags != "" {
			s.Header.Set(tagging, *tags)
		}
	}
	if same, err := r.holds(ctx, s.Current, s); same || err != nil {
		return err
	}
	s.Result.Type, s.Result.Version = Restored, s.Wanted.ID
	// A single copy keeps the ETag and the checksum of an object that was written in one piece.
	s.InParts = s.Wanted.Size > store.PutBytesMax || s.Wanted.Size > r.source.partBytes && strings.Contains(s.Wanted.ETag, "-")
	if s.InParts {
		keepChecksum(s.Header, read)
	} else if retagged {
		s.Header.Set(taggingDirective, "REPLACE")
	}
	return nil
}

const (
	taggingDirective  = "X-Amz-Tagging-Directive"
	checksumAlgorithm = "X-Amz-Checksum-Algorithm"
	checksumType      = "X-Amz-Checksum-Type"
)

// keepChecksum makes an upload use the algorithm of the version that was read.
func keepChecksum(write, read http.Header) {
	for name := range read {
		algorithm, ok := strings.CutPrefix(strings.ToUpper(name), "X-AMZ-CHECKSUM-")
		if !ok || s3.AlgorithmOf(algorithm) == nil {
			continue
		}
		write.Set(checksumAlgorithm, algorithm)
		if strings.HasPrefix(algorithm, "CRC") { // the others are always composite
			write.Set(checksumType, read.Get(checksumType))
		}
	}
}

// holds reports whether a version of the destination is what the step's copy would be. The storage
// class does not count: lifecycle rules change it at different times for the two.
func (r *restore) holds(ctx context.Context, current *version, s *step) (bool, error) {
	if !current.live() || current.Size != s.Wanted.Size {
		return false, nil
	}
	got, _, err := r.inspect(ctx, r.destination, current)
	if errors.Is(err, errGone) || errors.Is(err, errCustomerKey) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	want := maps.Clone(s.Header)
	for _, name := range []string{storageClass, taggingDirective, checksumAlgorithm, checksumType} {
		got.Del(name)
		want.Del(name)
	}
	if !sameHeaders(got, want) {
		return false, nil
	}
	return r.destination.sameContent(ctx, current, r.source, s.Wanted)
}

// inspect returns the headers with which a version would be written again, and those of its HEAD.
func (r *restore) inspect(ctx context.Context, b *bucket, v *version) (write, read http.Header, err error) {
	call := v.call(http.MethodHead)
	call.Header.Set("X-Amz-Checksum-Mode", "ENABLED")
	read, err = b.do(ctx, call, nil)
	switch status := s3client.StatusOf(err); {
	case status == http.StatusNotFound, status == http.StatusMethodNotAllowed, err == nil && !v.is(versionIn(v.Key, read)):
		return nil, nil, errGone
	case status == http.StatusBadRequest: // only a GET tells the cause
		call.Method = http.MethodGet
		call.Header.Set("Range", "bytes=0-0")
		if _, cause := b.do(ctx, call, nil); signed.HasCode(cause, "InvalidRequest") {
			return nil, nil, errCustomerKey
		} else if cause != nil {
			err = cause
		}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read version %s: %w", v.ID, err)
	}
	var tags string
	if read.Get("X-Amz-Tagging-Count") != "" {
		if tags, err = b.tags(ctx, v); err != nil {
			return nil, nil, err
		}
	}
	write = writable(read, tags)
	if r.withACLs {
		err = b.addGrants(ctx, v, write)
	}
	return write, read, err
}

// versionIn returns the version that the response to a HEAD describes.
func versionIn(key string, h http.Header) *version {
	v := &version{Key: key, ID: h.Get("X-Amz-Version-Id"), ETag: h.Get("ETag")}
	v.LastModified, _ = http.ParseTime(h.Get("Last-Modified")) // without one it equals no version
	v.Size, _ = strconv.ParseInt(h.Get("Content-Length"), 10, 64)
	return v
}

// addGrants adds the headers that give a copy the ACL of a version, unless that is private.
func (b *bucket) addGrants(ctx context.Context, v *version, h http.Header) error {
	var acl struct {
		Owner  string `xml:"Owner>ID"`
		Grants []struct {
			ID         string `xml:"Grantee>ID"`
			URI        string `xml:"Grantee>URI"`
			Permission string
		} `xml:"AccessControlList>Grant"`
	}
	call := v.call(http.MethodGet)
	call.Query.Set("acl", "")
	if _, err := b.do(ctx, call, &acl); err != nil {
		return fmt.Errorf("read the ACL of version %s: %w", v.ID, err)
	}
	if len(acl.Grants) == 1 && acl.Grants[0].ID == acl.Owner {
		return nil
	}
	grantees := map[string][]string{}
	for _, g := range acl.Grants {
		who := `id="` + g.ID + `"`
		if g.URI != "" {
			who = `uri="` + g.URI + `"`
		}
		grantees[g.Permission] = append(grantees[g.Permission], who)
	}
	for permission, list := range grantees {
		h.Set("X-Amz-Grant-"+strings.ReplaceAll(permission, "_", "-"), strings.Join(list, ","))
	}
	return nil
}
