package recovery

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
)

// The histories of these tests have diverged at log entry 10, in the millisecond 5000.
var testFork = journal.Handover{From: journal.Mark{Index: 10}, Time: time.UnixMilli(5000)}

const (
	atFork, afterFork         = 10, 11                    // versions of rows
	lastCommon, firstSeparate = 5001e6 - 1, int64(5001e6) // times of objects
)

// currentRow returns the row of a current version. Its id is its time.
func currentRow(t *testing.T, key string, modified int64, version uint64, change ...func(*row.Object)) meta.Row {
	m := &row.Object{Format: row.Format, Version: fmt.Appendf(nil, "%016d", modified), ModifiedNs: modified}
	for _, do := range change {
		do(m)
	}
	value, err := row.Encode(m)
	must(t, err)
	return meta.Row{Key: row.Slot{}.Object(key), Value: value, Version: version}
}

// sourceOf gives some rows, and then a failure or nil.
func sourceOf(all []meta.Row, failure error) rowSource {
	return func(fn func(meta.Row) error) error {
		for _, r := range all {
			if err := fn(r); err != nil {
				return err
			}
		}
		return failure
	}
}

func TestWhatAComparisonAddsAndReports(t *testing.T) {
	type rows = []meta.Row
	old := func(key string, version uint64, change ...func(*row.Object)) meta.Row {
		return currentRow(t, key, lastCommon, version, change...)
	}
	recent := func(key string, change ...func(*row.Object)) meta.Row {
		return currentRow(t, key, firstSeparate, afterFork, change...)
	}
	plain := func(key, value string, version uint64) meta.Row {
		return meta.Row{Key: []byte(key), Value: []byte(value), Version: version}
	}
	null := func(m *row.Object) { m.NullVersion = true }
	granted := func(m *row.Object) { m.Acl = []byte("ann") }
	rewritten := func(m *row.Object) { m.Manifest = []byte("other") }
	manifest := string(row.Slot{}.Manifest([]byte("id")))
	for name, test := range map[string]struct {
		own, other   rows
		otherChanged bool
		added        int
		losses       []string
	}{
		"the last object before the fork is deleted": {other: rows{old("k", 0)}, otherChanged: true, losses: []string{`1 objects that it has deleted meanwhile come back, and may be unreadable: "k"`}},
		"the other's first object":                   {other: rows{recent("k")}, otherChanged: true},
		"deleted between two that are kept": {own: rows{old("a", atFork), old("c", atFork)}, other: rows{old("a", 0), old("b", 0), old("c", 0)},
			otherChanged: true, losses: []string{`: "b"`}},
		"the other's delete": {own: rows{old("k", atFork)}, otherChanged: true},
		"the other's delete, and its own grant": {own: rows{old("k", afterFork, granted)}, otherChanged: true, added: 1,
			losses: []string{`1 objects that its other history may have deleted come back, and may be unreadable: "k"`}},
		"its own grant and rewrite": {own: rows{old("k", afterFork, granted, rewritten)}, other: rows{old("k", 0)}, added: 1,
			losses: []string{"retentions; rewrites and transitions"}},
		"a null version is replaced":     {own: rows{recent("k", null)}, other: rows{old("k", 0, null)}, added: 1},
		"both replace a null version":    {own: rows{currentRow(t, "k", firstSeparate+1, afterFork, null)}, other: rows{recent("k", null)}, otherChanged: true, added: 1},
		"a version is replaced":          {own: rows{recent("k")}, other: rows{old("k", 0)}, otherChanged: true, added: 1, losses: []string{`: "k"`}},
		"its own grant":                  {own: rows{old("k", afterFork, granted)}, other: rows{old("k", 0)}, added: 1, losses: []string{"is lost: tags and ACLs"}},
		"the other's grant":              {own: rows{old("k", atFork)}, other: rows{old("k", 0, granted)}, otherChanged: true},
		"its own rewrite":                {own: rows{old("k", afterFork, rewritten)}, other: rows{old("k", 0)}, added: 1, losses: []string{"is lost: rewrites and transitions"}},
		"the other's rewrite":            {own: rows{old("k", atFork)}, other: rows{old("k", 0, rewritten)}, otherChanged: true},
		"a manifest that both have":      {own: rows{plain(manifest, "1", afterFork)}, other: rows{plain(manifest, "2", 0)}},
		"an unreadable object":           {other: rows{plain(string(row.Slot{}.Object("k")), "\xff", 0)}, otherChanged: true},
		"a bucket from the fork's entry": {other: rows{plain("bphotos", "1", atFork)}, otherChanged: true, losses: []string{`that you had deleted: "photos"`}},
		"a user without a name":          {other: rows{plain("i", "1", atFork)}, otherChanged: true, losses: []string{`that you had deleted: ""`}},
		"the other's new bucket":         {other: rows{plain("bphotos", "1", afterFork)}, otherChanged: true},
		"two changes of each kind": {own: rows{plain("iuann", "1", afterFork), plain("iubob", "1", afterFork), plain("p1", "1", afterFork), plain("u1", "1", afterFork)},
			losses: []string{"is lost: users, policies and access keys; unfinished uploads."}},
	} {
		d, added := &difference{at: testFork, own: sourceOf(test.own, nil), other: sourceOf(test.other, nil)}, 0
		must(t, d.compare(func(meta.Row) error {
			added++
			return nil
		}))
		if d.otherChanged != test.otherChanged || added != test.added {
			t.Errorf("%s: the other has changed: %t; %d rows are added", name, d.otherChanged, added)
		}
		losses := d.losses(1)
		for i := range losses {
			losses[i] += "."
		}
		expectLines(t, name, losses, test.losses...)
	}
}

func TestAComparisonNamesSomeOfTheObjectsThatComeBack(t *testing.T) {
	var other []meta.Row
	for i := range namesMax + 1 {
		other = append(other, currentRow(t, fmt.Sprintf("k%02d", i), lastCommon, 0))
	}
	d := &difference{at: testFork, own: sourceOf(nil, nil), other: sourceOf(other, nil)}
	must(t, d.compare(nil))
	if loss := strings.Join(d.losses(1), ""); !strings.Contains(loss, "21 objects") || strings.Count(loss, `"k`) != namesMax {
		t.Error(loss)
	}
}

func TestAComparisonThatFailsReleasesTheOtherHistory(t *testing.T) {
	rows := []meta.Row{currentRow(t, "a", firstSeparate, afterFork), currentRow(t, "b", firstSeparate, afterFork)}
	for _, failures := range [][3]error{{errInjected, nil, nil}, {nil, errInjected, nil}, {nil, nil, errInjected}} {
		released := false
		d := &difference{at: testFork, own: sourceOf(rows[:1], failures[0]), other: func(fn func(meta.Row) error) error {
			defer func() { released = true }()
			return sourceOf(slices.Concat(rows[1:], rows[1:]), failures[1])(fn)
		}}
		if err := d.compare(func(meta.Row) error { return failures[2] }); !errors.Is(err, errInjected) || !released {
			t.Errorf("with the failures %v: %v; released: %t", failures, err, released)
		}
	}
}
