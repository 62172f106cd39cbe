package replicator

import (
	"strings"
	"testing"
	"time"
)

func TestBehind(t *testing.T) {
	now := time.Now()
	since := func(d time.Duration) amount { return amount{Objects: 1, Since: now.Add(-d)} }
	for _, c := range []struct {
		p    progress
		want string
	}{
		{progress{}, ""},
		{progress{Error: "offline"}, ""},
		{progress{Error: "offline", Behind: since(50 * time.Second)}, ""},
		{progress{Error: "offline", Behind: since(time.Minute)}, "nothing can be sent"},
		{progress{Failed: since(50 * time.Second)}, ""},
		{progress{Failed: since(time.Minute)}, "keep failing"},
		{progress{Lacking: since(time.Hour)}, "has lost versions"},
		{progress{Behind: since(14 * time.Minute)}, ""},
		{progress{Behind: since(15 * time.Minute)}, "have waited since"},
		{progress{Walk: since(15 * time.Minute)}, "have waited since"},
	} {
		r, s := &Replicator{}, &slot{bucket: "photos"}
		s.state.Store(&state{"west/copy": c.p})
		r.slots.Store(s, nil)
		if got := r.Behind(now); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q, want %q", c.p, got, c.want)
		}
	}
}
