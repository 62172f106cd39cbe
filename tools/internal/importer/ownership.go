package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// The record has, for each source, a digest of each setting that it brought. A run changes a setting
// only while it has that value, or if there is none. It never adopts one that it finds, even an equal one.

// noValue stands for a missing setting in the record, during a change from or to it.
const noValue = "none"

var (
	errOwnSetting    = errors.New("the destination has a different one, which was kept: delete it to import the source's")
	errOwnRetention  = errors.New("the destination has another default retention, or none, and it was kept: set the source's yourself if it is wanted")
	errDeletedHere   = errors.New("an earlier run brought it, and it was deleted at the destination since: set it yourself if it is wanted")
	errChangedDuring = errors.New("it was changed at the destination during the run, and was kept")
)

// settingsRecord is the part of a record that serves acknowledgements and the undo of settings.
type settingsRecord struct {
	// Acknowledged are the ids of the differences that the operator has acknowledged.
	Acknowledged []string `json:"acknowledged,omitempty"`
	// NoCopiesSince are the final runs that have replaced the policy or the rules, and since whose start nothing was copied.
	NoCopiesSince []string `json:"no_copies_since,omitempty"`
	// Pruned says that a final run may have removed or replaced versions. Opened says that a
	// policy with new permissions was installed after that.
	Pruned bool `json:"pruned,omitempty"`
	Opened bool `json:"opened,omitempty"`
	// Reblocked says that a final run has put the public access block back.
	Reblocked bool `json:"reblocked,omitempty"`
}

// owner says who has decided a setting of the destination.
type owner int

const (
	nobody        owner = iota // there is none
	thisSource                 // this source brought it, and it has not changed since
	anotherSource              // the same for another source
	administrator              // anybody else has set it
	deleter                    // this source brought it, and somebody has deleted it
)

// valueOf gives equal strings for documents that mean the same, and rejects what the destination would.
func valueOf(name string, doc []byte) (string, error) {
	if doc == nil {
		return "", nil
	}
	switch name {
	case "cors":
		doc, err := s3.CheckCORS(doc)
		return string(doc), err
	case "website":
		doc, err := s3.CheckWebsite(doc)
		return string(doc), err
	case "tagging":
		tags, err := s3.ParseTagging(doc, s3.BucketTagsMax)
		return fmt.Sprintf("%q", tags), err
	case "encryption":
		return encryptionValue(doc)
	case "object-lock":
		retention, err := s3.ParseObjectLock(doc)
		if retention == nil {
			return lockOn, err
		}
		return fmt.Sprint(*retention), err
	case "versioning":
		return versioningOf(doc), nil
	case "lifecycle":
		config, err := parseRules(doc)
		return rulesText(config), err
	}
	return string(doc), nil
}

// isUnset reports whether a value says nothing of what an administrator wants. A gateway with a
// keyring reports SSE-S3 for a bucket without a default.
func isUnset(name, value string) bool {
	return value == "" || name == "encryption" && value == string(store.SSES3)
}

// destinationSetting returns a setting of the destination and its value.
func (b *bucket) destinationSetting(ctx context.Context, name string) (doc []byte, value string, err error) {
	if doc, err = b.setting(ctx, b.to, name); err == nil {
		value, err = valueOf(name, doc)
	}
	return doc, value, err
}

func (b *bucket) brought(name string) bool { return len(b.record.Settings[name]) > 0 }

func (b *bucket) ownerOf(name, value string) owner {
	switch {
	case value != "" && b.owns(name, value):
		return thisSource
	case isUnset(name, value) && len(b.record.Settings[name]) == 1: // two digests are an interrupted change
		return deleter
	case isUnset(name, value):
		return nobody
	case b.sourceOf(name, value) != "":
		return anotherSource
	}
	return administrator
}

// sourceOf returns the URL of the other source that brought a value, or "".
func (b *bucket) sourceOf(name, value string) string {
	for _, o := range b.others {
		if slices.Contains(o.Settings[name], digestOf(value)) {
			return o.URL
		}
	}
	return ""
}

// review returns the owner of a setting's present value, and updates the record. That forgets a setting
// which somebody has replaced, so that deleting the replacement lets the next run bring the source's again.
func (b *bucket) review(ctx context.Context, name, value string) (owner, error) {
	switch o := b.ownerOf(name, value); o {
	case thisSource:
		return o, b.own(ctx, name, value)
	case deleter:
		return o, nil
	default:
		return o, b.own(ctx, name)
	}
}

// mayChange reports whether a run may replace or remove the setting.
func (o owner) mayChange() bool { return o == nobody || o == thisSource }

// settingError is the failure of a setting. detail makes it a new difference when either side changes.
type settingError struct {
	error
	detail string
}

func (e settingError) Unwrap() error { return e.error }

func withValues(err error, has, want string) error {
	return settingError{err, digestOf(has) + digestOf(want)}
}

// conflict is the failure of a setting that a run may not change.
func (b *bucket) conflict(name, has, want string) error {
	switch b.ownerOf(name, has) {
	case anotherSource:
		return withValues(fmt.Errorf("the destination has a different one from %s, which was kept: set the one that you want, or import into another bucket with --rename", b.sourceOf(name, has)), has, want)
	case deleter:
		return withValues(errDeletedHere, has, want)
	}
	if name == "object-lock" { // which cannot be deleted
		return withValues(errOwnRetention, has, want)
	}
	return withValues(errOwnSetting, has, want)
}

// change replaces a setting whose value is has by a document, or deletes it for nil. It reads the setting
// once more, because a run can take days. The record owns both values during the write, so that the next
// run recognizes either after an interruption.
func (b *bucket) change(ctx context.Context, name, has string, doc []byte) error {
	want, err := valueOf(name, doc)
	if err != nil || b.opt.DryRun {
		return err
	}
	if _, now, err := b.destinationSetting(ctx, name); err != nil {
		return err
	} else if now != has && !(isUnset(name, now) && isUnset(name, has)) {
		return withValues(errChangedDuring, now, want)
	}
	if err := b.own(ctx, name, cmp.Or(has, noValue), cmp.Or(want, noValue)); err != nil {
		return err
	}
	// The record shows the change now, so this is the moment to look for other imports (writes.go).
	if name == "policy" && !b.access.open && allowsSomething(doc) || name == "lifecycle" && doc != nil {
		if err := b.checkOtherWrites(ctx); err != nil {
			return errors.Join(err, b.own(ctx, name, has))
		}
	}
	if err := b.put(ctx, name, doc); err != nil {
		return err
	}
	return b.own(ctx, name, want)
}
