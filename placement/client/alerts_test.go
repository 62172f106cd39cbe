package client

import (
	"context"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"

	"ashlar/placement/alert"
	"ashlar/placement/wire"
)

// deadlineOfTest reports how long the caller of TestAlert waits.
type deadlineOfTest struct {
	wire.UnimplementedAlertsServer
	got chan time.Time
}

func (d deadlineOfTest) TestAlert(ctx context.Context, _ *wire.TestAlertRequest) (*wire.AlertsReply, error) {
	deadline, _ := ctx.Deadline()
	d.got <- deadline
	return &wire.AlertsReply{Status: []byte("{}")}, nil
}

func TestATestAlertHasTimeForAllRecipients(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, member := grpc.NewServer(), deadlineOfTest{got: make(chan time.Time, 1)}
	wire.RegisterAlertsServer(s, member)
	go s.Serve(l)
	defer s.Stop()
	began := time.Now()
	if _, err := newClient(t, l.Addr().String()).TestAlert(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	if waits := (<-member.got).Sub(began); waits <= alert.DeliveryMax {
		t.Errorf("the client waits for %v, and the deliveries can take %v", waits, alert.DeliveryMax)
	}
}
