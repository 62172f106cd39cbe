package placement_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func TestPartitionMovesExcludeOlderReleases(t *testing.T) {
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
	sixHosts(q)
	c := q.client()
	wait(t, c, "the cluster forms", (*topology.Map).Formed)
	time.Sleep(time.Second)
	if err := c.BeginPartitionMoves(t.Context()); !ashlar.Is(err, ashlar.Denied) || c.Map().PartitionsMove {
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
