package console

import (
	"strings"
	"time"
)

// A folder as it was at a time: of each key, the newest version from before it.

const (
	// asOfLayout is that of the URL and of <input type="datetime-local">, in UTC.
	asOfLayout = "2006-01-02T15:04:05"
	// asOfListingsMax bounds the listings of one page, each of entriesMax versions.
	asOfListingsMax = 25
)

// parseAsOf reads a time in whole seconds, which is all that listings have.
func parseAsOf(text string, now time.Time) (time.Time, error) {
	text = strings.Replace(strings.TrimSuffix(strings.TrimSpace(text), "Z"), " ", "T", 1)
	for _, layout := range []string{asOfLayout, "2006-01-02T15:04", time.DateOnly} {
		at, err := time.Parse(layout, text)
		switch {
		case err != nil || at.Unix() < 0:
		case at.After(now):
			return at, badRequest("That time is in the future. Enter it in UTC, where it is now " + now.UTC().Format(time.DateTime) + ".")
		default:
			return at.Truncate(time.Second), nil
		}
	}
	return time.Time{}, badRequest("Enter a date since 1970 and a time in UTC, such as " + now.UTC().Format("2006-01-02 15:04") + ".")
}

// listAsOf fills a page. Among many newer versions or deleted objects it may stay empty, and lead to the next.
func (v *visit) listAsOf(p *folderPage) error {
	key, version := v.query.Get("after"), v.query.Get("version")
	p.Later = key != ""
	for range asOfListingsMax {
		l, err := v.list(target{bucket: p.Bucket}, append(subresource("versions", "key-marker", key, "version-id-marker", version), pageUnder(p.Prefix())...))
		if err != nil {
			return err
		}
		p.Folders = append(p.Folders, l.Folders...)
		decided := ""
		for _, e := range l.Entries {
			if e.Key == decided || !e.LastModified.Before(p.AsOf) {
				continue
			}
			decided = e.Key
			if !e.Deleted() && !e.marks(p.Folder) {
				p.Entries = append(p.Entries, e)
			}
		}
		key, version = l.next.Key, l.next.Version
		if key == "" {
			return nil
		}
		if key == decided { // its older versions need not be read
			version = ""
		}
		if len(p.Folders)+len(p.Entries) >= entriesMax {
			break
		}
	}
	p.Next = link(p.First(), "after", key, "version", version)
	return nil
}

// AsOfText is the value of the form's field, empty for the present.
func (p folderPage) AsOfText() string {
	if p.AsOf.IsZero() {
		return ""
	}
	return p.AsOf.Format(asOfLayout)
}
