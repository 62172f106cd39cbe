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
		reply  *wire.PingReply // of another member
		online bool
	}{
		"an offline member":             {},
		"no watcher":                    {reply: replyWith()},
		"a daemon that waits for space": {reply: replyWith(&wire.Service{Role: "storage", WaitsForSpace: true})},
		"a gateway":                     {reply: replyWith(&wire.Service{Role: "gateway", Name: "g1", Version: "2.0"}), online: true},
	} {
		s := &scheduler{m: &Member{}, pings: pings{reply: map[string]*wire.PingReply{"p2": c.reply}}}
		if online := s.gatewayOnline(); online != c.online {
			t.Errorf("%s: online %t", name, online)
		}
	}
}
