package search

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var small = bounds{pageRows: 10, heldBytes: 4000, behind: 100}

// fill writes n objects, one in a hundred with the tag "ra=re".
func (r *rig) fill(n int) {
	for i := range n {
		tags := map[string]string{"all": "yes"}
		if i%100 == 50 {
			tags["ra=re"] = "yes"
		}
		r.put(fmt.Sprintf("%03d", i), i, store.Attributes{Tags: tags})
	}
}

func indexed(t *testing.T, n int) *rig {
	r := newRig(t, 1)
	r.fill(n)
	r.rebuild()
	r.settle()
	return r
}

func TestWhatASearchReads(t *testing.T) {
	r := indexed(t, 800) // more rows than one transaction takes
	for _, c := range []struct {
		query           string
		found, scansMax int
		walks           bool
	}{
		{`tag=ra\=re=yes`, 8, 1, false},
		{`tag=ra\=re`, 8, 1, false},
		{`tag=all=yes&tag=ra\=re=yes&min-size=1`, 8, 10, false},
		{"tag=all=yes&prefix=12", 10, 1, false},
		{"tag=all=yes", 800, 80, false},
		{"min-size=795&since=2001-01-01T00:00:00Z", 5, 2, false},
		{"min-size=1&until=2001-01-01T00:00:00Z", 0, 2, false},
		{"min-size=1", 799, 6, true},
		{"tag=all", 800, 6, true},
	} {
		var kinds []byte
		got, err := r.search(c.query, small, func(req *meta.ScanRequest) { kinds = append(kinds, req.Start[0]) })
		if err != nil || len(got.found) != c.found || len(kinds) > c.scansMax || slices.Contains(kinds, row.KindObject) != c.walks {
			t.Errorf("%+v: found %d with the scans %q: %v", c, len(got.found), kinds, err)
		}
	}
}

func TestUnfinishedIndexTellsProgress(t *testing.T) {
	r := indexed(t, 30)
	check := func(want Progress) {
		t.Helper()
		got, err := r.search("tag=all=yes", small, nil)
		if err != nil || got.found != nil || got.last.Type != Building || *got.last.Progress != want {
			t.Fatalf("%+v, %v: want %+v", got, err, want)
		}
	}
	r.rebuild()
	r.step(0, 7)
	r.step(0, 7)
	check(Progress{Indexed: 7, Slots: 1})
	r.settle()
	r.fill(101)
	check(Progress{Indexed: 30, Behind: 101, Slots: 1})
}

func TestOvertakenSearchHasNoEnd(t *testing.T) {
	for name, event := range map[string]func(*rig){
		"much changes": func(r *rig) { r.fill(90); r.settle() },
		"the index is lost": func(r *rig) {
			r.must(r.subscription(0).Save(t.Context(), store.Cursor{}, nil, nil, nil))
			r.step(0, 100)
		},
	} {
		r, scans := indexed(t, 30), 0
		got, err := r.search("tag=all=yes", small, func(*meta.ScanRequest) {
			scans++
			if scans == 2 {
				event(r)
			}
		})
		if !errors.Is(err, ErrOvertaken) || got.last.Type == End {
			t.Errorf("%s: %+v, %v", name, got.last, err)
		}
	}
}

func TestFormatOfVersion1(t *testing.T) {
	o := &store.Object{Key: "k", Bytes: 300, Modified: time.Unix(1, 0).UTC(), Attributes: store.Attributes{
		Tags: map[string]string{"a": "b"}, User: map[string]string{"b": "a"}, StorageClass: "a",
	}}
	const a, b, empty = "ca978112ca1bbdcafac231b3", "3e23e8160039594a33894f65", "e3b0c44298fc1c149afbf4c8"
	const want = "[73000000000000012c6b 6d00000000000003e86b 74" + a + b + "6b 75" + b + a + "6b 63" + empty + a + "6b] " +
		"00ca9a3b00000000ac0261 0100020000000000000003000000000000006b"
	keys, value := rowsOf(o)
	if got := fmt.Sprintf("%x %x %x", keys, value, (&state{build: 2, objects: 3, last: "k"}).encode()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for n := range 10 {
		if _, err := decodeRow([]byte(keys[0]), value[:n]); err != ErrUnreadable {
			t.Errorf("a value of %d bytes: %v", n, err)
		}
	}
}

func TestNewerFormatIsRejected(t *testing.T) {
	r := indexed(t, 1)
	sub := r.subscription(0)
	r.must(sub.Save(t.Context(), sub.Done, append([]byte{formatVersion + 1}, sub.State[1:]...), nil, nil))
	_, worker := step(t.Context(), sub)
	if _, err := r.search("", small, nil); err != ErrUnreadable || worker != ErrUnreadable {
		t.Errorf("search: %v; worker: %v", err, worker)
	}
}

func TestBadRequestsNameTheParameter(t *testing.T) {
	for _, query := range []string{
		"tags=a", "tag=", "meta==b", "prefix=a&prefix=b", "prefix=%00", "after=" + strings.Repeat("k", 1025), "limit=-1",
		"max-size=1MB", "min-size=2&max-size=1", "since=today", "until=2030-01-01T00:00:00Z&since=2031-01-01T00:00:00Z",
		"storage-class=COLD", strings.Repeat("tag=a&", termsMax) + "tag=a",
	} {
		name, _, _ := strings.Cut(query, "=")
		if _, err := parse(query); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%.40s: %v", query, err)
		}
	}
}
