package placement_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func TestStoredFormatsExcludeVersion3(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := startQuorum(t, 1, newCluster())
	sixHosts(q)
	c := q.client()
	wait(t, c, "all features are on", allFeaturesOn)
	conn, err := grpc.NewClient("passthrough:///"+q.addrs()[0], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	member := wire.NewPlacementClient(conn)
	version3 := func(role wire.Role) *wire.Service {
		return wire.FromService(health.Service{Role: string(role), Name: "old", Version: "3", MapFormat: topology.FormatClasses})
	}
	getsMap := func(role wire.Role) bool {
		watch, err := member.Watch(t.Context(), &wire.WatchRequest{Service: version3(role)})
		if err == nil {
			_, err = watch.Recv()
		}
		return err == nil
	}

	for _, step := range []struct {
		format topology.StoredFormats
		hosts  bool
	}{{topology.StoresAccounts, true}, {topology.StoresRangeSplits, false}} {
		if err := c.RecordFormats(t.Context(), step.format); err != nil {
			t.Fatal(err)
		}
		if gateway, host, command := getsMap(wire.RoleGateway), getsMap(wire.RoleStorage), getsMap(""); gateway || host != step.hosts || !command {
			t.Errorf("with %v, a gateway gets the map: %t, a host: %t, a command: %t", step.format, gateway, host, command)
		}
		eventually(t, fmt.Sprint("the status names the old gateway with ", step.format), func() bool {
			st := status(t, c)
			return st.Verdict == health.Degraded && strings.Contains(st.Codes[0].Summary, "Gateway old runs version 3")
		})
	}
	_, err = member.Heartbeat(t.Context(), &wire.HeartbeatRequest{Name: "old", Zone: "z1", Service: version3(wire.RoleStorage), Moves: &wire.Moves{}})
	if err == nil || !strings.Contains(err.Error(), "would misread the metadata") {
		t.Errorf("the heartbeat of version 3: %v", err)
	}
}
