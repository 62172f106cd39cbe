package placement

import (
	"testing"

	"ashlar/placement/wire"
)

func TestGatewayPresence(t *testing.T) {
	replyWith := func(watchers ...*wire.Service) *wire.PingReply {
		return &wire.PingReply{Changes: true, Service: &wire.Service{Version: "2.0"}, Watchers: watchers}
	}
	for name, c := range map[string]struct {
		reply               *wire.PingReply // of another member
		online, mayBeHidden bool
	}{
		"an offline member":             {},
		"no watcher":                    {reply: replyWith()},
		"a daemon that waits for space": {reply: replyWith(&wire.Service{Role: "storage", WaitsForSpace: true})},
		"a gateway of version 2":        {reply: replyWith(&wire.Service{Role: "gateway", Name: "g1", Version: "2.0"}), online: true},
		"a watcher of version 1":        {reply: replyWith(&wire.Service{Name: "10.0.0.1"}), mayBeHidden: true},
		"a member of version 1":         {reply: &wire.PingReply{}, mayBeHidden: true},
	} {
		s := &scheduler{m: &Member{}, pings: pings{reply: map[string]*wire.PingReply{"p2": c.reply}}}
		if online, mayBeHidden := s.gatewayPresence(); online != c.online || mayBeHidden != c.mayBeHidden {
			t.Errorf("%s: online %t, may be hidden %t", name, online, mayBeHidden)
		}
	}
}
