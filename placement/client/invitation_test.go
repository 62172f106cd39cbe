package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/placement/wire"
)

// electing is a member without a quorum until a time.
type electing struct {
	wire.MembershipClient
	until time.Time
}

func (m electing) JoinServer(context.Context, *wire.JoinServerRequest, ...grpc.CallOption) (*wire.JoinServerReply, error) {
	if time.Now().Before(m.until) {
		return nil, wire.Refuse(ashlar.Busy, "no majority")
	}
	return &wire.JoinServerReply{Member: true}, nil
}

func TestAJoinOutlastsAnElectionButNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if reply, err := joinAfterElection(t.Context(), electing{until: time.Now().Add(8 * time.Second)}, nil); !reply.GetMember() {
			t.Errorf("during an election: %v", err)
		}
		began := time.Now()
		_, err := joinAfterElection(t.Context(), electing{until: began.Add(time.Hour)}, nil)
		if wire.Kind(err) != ashlar.Busy || time.Since(began) > 11*time.Second {
			t.Errorf("during an outage: %v after %v", err, time.Since(began))
		}
	})
}
