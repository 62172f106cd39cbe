package s3gw

import (
	"encoding/json"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/placement/topology"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/store"
)

func TestChangesOverHTTP(t *testing.T) {
	var level atomic.Uint32
	level.Store(uint32(topology.Level7))
	s := &replicaSite{t: t, gateway: startReal(t, "bucket", func(o *Options) {
		o.Credentials = cast(t)
		o.Maps = func() *topology.Map { return &topology.Map{Level: topology.Level(level.Load())} }
	})}
	const route = "/bucket?" + changes.Subresource
	read := func(query, want string) (position string) {
		t.Helper()
		var got []string
		for _, l := range decodeLines[changes.Line](t, s.call("GET", route+"&"+query, "")) {
			position = l.Position
			if l.Type == changes.SnapshotBegin {
				got = append(got, l.Reason)
			} else if l.Type != changes.Position {
				got = append(got, strings.Join(strings.Fields(l.Type+" "+l.Operation+" "+l.Key), " "))
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: %q, want %s", query, got, want)
		}
		return position
	}
	s.must("PUT", "/bucket/before", "x")
	s.call("GET", route, "").want(t, 404, "NoSuchConfiguration")
	s.must("POST", route+"=start&keep=2d", "")
	since := "since=" + url.QueryEscape(time.Now().Format(time.RFC3339Nano))
	first := read("from=", "new, object before, snapshot-end, end")
	s.must("PUT", "/bucket/a", "x")
	s.must("DELETE", "/bucket/before", "")
	s.must("PUT", "/bucket/a?tagging", taggingOf("b"))
	const all = "change PutObject a, change DeleteObject before, change PutObjectTagging a, end"
	last := read("from="+first, all)
	read("from="+last, "end")
	read("from=now", "end")
	narrow := read("prefix=b&from="+first, "change DeleteObject before, end")
	read("prefix=b&from="+narrow, "end")
	read("from="+narrow, "prefix, object a, snapshot-end, end")
	read("prefix=a&from="+narrow, "prefix, object a, snapshot-end, end")
	read("prefix=b&from="+read("prefix=be&from="+narrow, "end"), "prefix, snapshot-end, end")
	read(since+"&from="+narrow, all)
	level.Store(uint32(topology.Level6))
	if _, err := store.ParsePosition(read("prefix=b&from="+narrow, "end")); err != nil {
		t.Error("a gateway of version 6 would reject the position:", err)
	}
	level.Store(uint32(topology.Level7))
	read(since+"&actor=root&gateway=gw1", all)
	read(since+"&actor=oot", "end")
	read(since+"&gateway=gw2", "end")
	read("since=2001-01-01T00:00:00Z", "gap, "+all)

	resp, err := s.http.Do(s.request(t, forms[0], testCall{method: "GET", target: route + "&follow&from=" + last}))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	s.must("PUT", "/bucket/a", "longer")
	var l changes.Line
	for lines := json.NewDecoder(resp.Body); l.Type != changes.Change; {
		if err := lines.Decode(&l); err != nil {
			t.Fatal(err)
		}
	}
	if e := l.Versions[0]; len(l.Versions) != 1 || e.Before.Tags["a"] != "b" || e.After.Size != 6 || !e.After.Latest {
		t.Errorf("%+v, from %+v to %+v", l, e.Before, e.After)
	}

	s.must("POST", route+"=stop", "")
	s.must("POST", route+"=start", "")
	read("from="+last, "unknown, object a, snapshot-end, end")
	for _, query := range []string{"from=p1", "from=" + last + ".", "from=" + narrow + "A", "since=yesterday", "follow=maybe", "prefix=%00", "follow&until=2030-01-01T00:00:00Z"} {
		s.call("GET", route+"&"+query, "").want(t, 400, "InvalidArgument")
	}
	for _, query := range []string{"", "=start&keep=1s", "=start&keep=999999d", "=start&keep-changes=0"} {
		s.call("POST", route+query, "").want(t, 400, "InvalidArgument")
	}
	for _, step := range [][2]string{
		{"&keep=30d", "keep=720h0m0s keep-changes=100000000"}, {"&keep-changes=5", "keep=720h0m0s keep-changes=5"},
		{"", "keep=720h0m0s keep-changes=5"}, {"&keep=1h", "keep=1h0m0s keep-changes=5"},
	} {
		if got := s.call("POST", route+"=start"+step[0], "").header.Get(changes.LimitsHeader); got != step[1] {
			t.Errorf("after a start with %q, the limits are %q, want %q", step[0], got, step[1])
		}
	}
}
