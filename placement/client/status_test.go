package client

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"google.golang.org/grpc"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// statusMember responds with a status, or not at all if that is nil.
type statusMember struct {
	grpc.ClientConnInterface
	st *health.Status
}

func (m statusMember) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) (err error) {
	if m.st == nil {
		return errors.New("offline")
	}
	reply.(*wire.StatusReply).Status, err = json.Marshal(m.st)
	return err
}

func TestStatusWithoutALeaderIsUnknown(t *testing.T) {
	ofLeader := &health.Status{Verdict: health.Healthy, Formed: true}
	ofFollower := &health.Status{Verdict: health.Unknown, Formed: true, AsOf: "the last map"}
	for want, members := range map[health.Verdict]map[string]*health.Status{
		health.Unknown: {"p2:1": ofFollower},
		health.Healthy: {"p1:1": ofFollower, "p3:1": ofLeader},
	} {
		c, err := New(Config{Members: []string{"p1:1", "p2:1", "p3:1"}, Dial: func(addr string) grpc.ClientConnInterface { return statusMember{st: members[addr]} }})
		if err != nil {
			t.Fatal(err)
		}
		if st, err := c.Status(t.Context()); err != nil || st.Verdict != want || st.Reads.Disks > 0 {
			t.Errorf("%s, survives %v, want %s: %v", st.Verdict, st.Reads, want, err)
		}
		c.Close()
	}
}
