package placement_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func TestPartitionMovesExcludeOlderReleases(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	for i := range q.configs {
		q.start(i)
	}
	for _, m := range q.members {
		await(t, m.Ready(), m.Name()+" is ready")
	}
	q.kill(0, 1, 2) // the next leader knows nothing of the third member
	q.start(0)
	q.start(1)
	probe := sixHosts(q)[0]
	c := q.client()
	formed := wait(t, c, "the cluster forms", (*topology.Map).Formed)
	// Only the leader's periodic pass marks a host down, and the same pass decides whether partitions may move.
	probe.stop()
	passed := wait(t, c, "a host is down", func(m *topology.Map) bool {
		return m.Epoch > formed.Epoch && slices.ContainsFunc(m.Hosts, func(h topology.Host) bool {
			return h.Name == probe.self.Name && h.State == topology.HostDown
		})
	})
	probe.live(q)
	if err := c.BeginPartitionMoves(t.Context()); !ashlar.Is(err, ashlar.Denied) || passed.PartitionsMove || c.Map().PartitionsMove {
		t.Fatalf("with a member of an unknown release: %v", err)
	}

	q.start(2)
	wait(t, c, "partitions may move", func(m *topology.Map) bool { return m.PartitionsMove })
	if err := c.BeginPartitionMoves(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait(t, c, "the format is raised", func(m *topology.Map) bool { return m.Format() == topology.FormatClasses })

	conn, err := grpc.NewClient("passthrough:///"+q.addrs()[q.leader()], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	eventually(t, "an older gateway gets no map", func() bool {
		watch, err := wire.NewPlacementClient(conn).Watch(t.Context(), &wire.WatchRequest{})
		if err == nil {
			_, err = watch.Recv()
		}
		return err != nil && strings.Contains(err.Error(), "start a newer release")
	})
	eventually(t, "the status names it", func() bool {
		st, err := c.Status(t.Context())
		return err == nil && raised(st, health.ServiceTooOld) && st.Codes[0].Subject == "127.0.0.1" && st.FeatureLevel == topology.CurrentLevel()
	})
}
