package placement_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func TestServicesThatAreTooOldAreRejected(t *testing.T) {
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
	service := func(role wire.Role, level topology.Level) *wire.Service {
		return wire.FromService(health.Service{Role: string(role), Name: "old", Version: "old", Level: level})
	}
	watch := func(who *wire.Service) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stream, err := member.Watch(ctx, &wire.WatchRequest{Service: who, Changes: true})
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	heartbeat := func(level topology.Level) error {
		_, err := member.Heartbeat(t.Context(), &wire.HeartbeatRequest{Name: "old", Zone: "z1", Service: service(wire.RoleStorage, level)})
		return err
	}
	for name, err := range map[string]error{
		"version 1": watch(nil), "a command": watch(service("", 5)), "a gateway": watch(service(wire.RoleGateway, 5)),
		"a host": watch(service(wire.RoleStorage, 0)), "its heartbeat": heartbeat(5),
	} {
		if err == nil || !strings.Contains(err.Error(), topology.UpgradeAdvice) {
			t.Errorf("%s: %v", name, err)
		}
	}
	eventually(t, "the status advises the same", func() bool {
		return slices.ContainsFunc(status(t, c).Codes, func(c health.Code) bool {
			return strings.HasPrefix(c.Summary, "Gateway old runs a release before version 6") && c.Next == topology.UpgradeAdvice
		})
	})

	for _, step := range []struct {
		format         topology.StoredFormats
		gateway, hosts bool
	}{{topology.StoresCompression, true, true}, {topology.StoresRateLimits, false, true}, {topology.StoresHiddenNames, false, false}} {
		if err := c.RecordFormats(t.Context(), step.format); err != nil {
			t.Fatal(err)
		}
		gateway, host, command := watch(service(wire.RoleGateway, 6)), watch(service(wire.RoleStorage, 6)), watch(service("", 6))
		if (gateway == nil) != step.gateway || (host == nil) != step.hosts || command != nil {
			t.Errorf("with %v, version 6 gets: gateway %v, host %v, command %v", step.format, gateway, host, command)
		}
	}
	if err := heartbeat(6); err == nil || !strings.Contains(err.Error(), "would misread the metadata") {
		t.Errorf("the heartbeat of version 6: %v", err)
	}
}
