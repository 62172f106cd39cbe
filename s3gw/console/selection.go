package console

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
)

// selection is the objects and folders that were selected on a page.
type selection struct {
	bucket, folder string
	// items are in the order of their keys. One without an ETag stands for all keys with that prefix.
	items []entry
}

// encodeKey is for form fields, in which browsers would change line breaks.
func encodeKey(key string) string { return base64.RawURLEncoding.EncodeToString([]byte(key)) }

// Item is the value of an object's checkbox. It has the ETag, so that what replaces the object
// is not deleted in its place.
func (e entry) Item() string {
	return fmt.Sprintf("%s.%d.%s", encodeKey(e.Key), e.Size, strings.Trim(e.ETag, `"`))
}

// Item is the value of a folder's checkbox.
func (folderPage) Item(folder string) string { return entry{Key: folder}.Item() }

var errSelection = badRequest("The selection is malformed. Open the folder and select again.")

func (v *visit) selection() (s selection, err error) {
	b, err := bucketNamed(v.query.Get("bucket"))
	if err != nil {
		return s, err
	}
	prefix, values := v.query.Get("prefix"), v.r.PostForm["item"]
	s.bucket, s.folder, v.back = b.bucket, folderOf(prefix), folderURL(b.bucket, prefix)
	switch {
	case v.r.PostForm.Has("all"):
		v.r.PostForm.Del("item")
		s.items = []entry{{Key: prefix}}
		return s, nil
	case len(values) == 0:
		return s, badRequest("Select at least one object or folder.")
	case len(values) > entriesMax:
		return s, errSelection
	}
	for _, value := range values {
		e, ok := parseItem(value)
		if !ok || !strings.HasPrefix(e.Key, prefix) {
			return s, errSelection
		}
		s.items = append(s.items, e)
	}
	slices.SortFunc(s.items, orders["name"])
	return s, nil
}

func parseItem(value string) (e entry, ok bool) {
	parts := strings.SplitN(value, ".", 3)
	if len(parts) != 3 {
		return e, false
	}
	key, badKey := base64.RawURLEncoding.DecodeString(parts[0])
	size, badSize := strconv.ParseUint(parts[1], 10, 63)
	e = entry{Key: string(key), Size: int64(size), ETag: parts[2]}
	return e, cmp.Or(badKey, badSize) == nil && e.Key != "" && (e.ETag != "" || strings.HasSuffix(e.Key, "/"))
}

// objects yields the selected objects after a key, in order. An error is the last value.
func (v *visit) objects(s selection, after string) iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		for _, item := range s.items {
			if item.ETag != "" {
				if item.Key > after && !yield(item, nil) {
					return
				}
				continue
			}
			for token, more := "", item.Key > after || strings.HasPrefix(after, item.Key); more; more = token != "" {
				l, err := v.list(target{bucket: s.bucket}, under(item.Key, "list-type", "2", "start-after", after, "continuation-token", token))
				if err != nil {
					yield(entry{}, err)
					return
				}
				for _, e := range l.Entries {
					if !e.marks(s.folder) && !yield(e, nil) {
						return
					}
				}
				token = l.next.Token
			}
		}
	}
}

// countedMax is where the counting of a selection stops, and namesShown how many keys it keeps.
const countedMax, namesShown = 100_000, 8

// tally describes a selection, or its start if objects is above countedMax.
type tally struct {
	objects int
	bytes   int64
	first   []string
	// newest is the last modification in the selected folders.
	newest time.Time
}

func (v *visit) count(s selection) (t tally, err error) {
	for e, err := range v.objects(s, "") {
		if err != nil {
			return t, err
		}
		t.objects++
		if t.objects > countedMax {
			break
		}
		t.bytes += e.Size
		if len(t.first) < namesShown {
			t.first = append(t.first, e.Key)
		}
		if e.LastModified.After(t.newest) {
			t.newest = e.LastModified
		}
	}
	if t.objects == 0 {
		return t, conflict("The selection has no objects any more.")
	}
	return t, nil
}
