package placement_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// The gateway watches through a member that does not lead.
func TestStatusNamesALinkThatIsDown(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	for i := range q.configs {
		q.start(i)
	}
	for _, m := range q.members {
		await(t, m.Ready(), m.Name()+" is ready")
	}
	newHost(1, 1, 1).live(q)
	gateway, err := client.New(client.Config{
		Members: []string{q.addrs()[(q.leader()+1)%3]}, Service: health.Service{Role: string(wire.RoleGateway), Name: "g1"},
	})
	if err != nil {
		t.Fatal(err)
	}
	var cut atomic.Bool
	gateway.ReportUnreachable(func() []ashlar.HostID {
		if cut.Load() {
			return []ashlar.HostID{1}
		}
		return nil
	})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { gateway.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait(); gateway.Close() })

	for _, down := range []bool{false, true, false} {
		cut.Store(down)
		eventually(t, "the status follows the link", func() bool {
			st, err := gateway.Status(ctx)
			return err == nil && st.Hosts.Up == 1 && down == slices.ContainsFunc(st.Codes, func(c health.Code) bool {
				return c.Code == health.LinkDown && strings.HasPrefix(c.Summary, "gateway g1 cannot reach b1")
			})
		})
	}
}
