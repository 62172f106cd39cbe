package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestALongImportShowsItsProgress(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		for i := range progressRows + 1 {
			key := fmt.Sprint("U", i)
			c.objects.rows[key] = meta.Row{Key: []byte(key), Value: []byte{1}}
		}
		c.objects.put("a").checkpoint()
		c.on("import 1", func() error {
			c.mu.Unlock() // the quorum is slow, and a short command shows no progress
			defer c.mu.Lock()
			time.Sleep(4 * time.Second)
			return nil
		})
		c.mustRun(command{})
		c.expectOutput(fmt.Sprint(progressRows, " rows written"))
	})
}

func TestAHostThatTheMapLacksIsNamedAsUnavailable(t *testing.T) {
	r := &Run{Hosts: client.NewHosts(func() *topology.Map { return &topology.Map{} })}
	const host ashlar.HostID = 7
	_, err := r.ask(t.Context(), host, wire.BackupRequest{})
	if !ashlar.Is(err, ashlar.Unavailable) || !strings.Contains(err.Error(), "host="+host.String()) {
		t.Errorf("the error is %v", err)
	}
}

func TestOnlyAShardThatNeedsTheDamagedStoresIsAffected(t *testing.T) {
	on := func(hosts ...ashlar.HostID) (sh topology.Shard) {
		for _, host := range hosts {
			sh.Replicas = append(sh.Replicas, topology.Replica{ID: ashlar.ReplicaID(host), Host: host})
		}
		return sh
	}
	growing := on(1, 3)
	growing.Joining = 3
	moving := on(4, 3)
	moving.Leaving = on(1).Replicas
	m := &topology.Map{Shards: []topology.Shard{on(1), on(), on(1, 3), on(1, 2), on(3), growing, on(1, 3, 4), on(1, 3, 5), moving, on(3, 5)}}
	for id := range ashlar.HostID(5) {
		m.Hosts = append(m.Hosts, topology.Host{ID: id + 1, Name: fmt.Sprint("h", int(id)+1), State: topology.HostUp})
	}
	m.Hosts[4].State = topology.HostDown
	f := &Findings{Map: m, Shards: []Shard{{Shard: 0}}, damaged: m.Hosts[:2]}
	for state, want := range map[string]string{"unavailable": "[3 5]", "degraded": "[2 3 5 7 8]"} {
		states := slices.Repeat([]health.Shard{{State: state}}, len(m.Shards))
		if got := f.alsoDiscarded(states); fmt.Sprint(got) != want {
			t.Errorf("of the %s shards, %v are affected", state, got)
		}
	}
	states := slices.Repeat([]health.Shard{{State: "degraded", NeedsDamagedStore: true}}, len(m.Shards))
	if got := f.alsoDiscarded(states); fmt.Sprint(got) != "[2 3 5 6 7 8]" {
		t.Errorf("of the shards that the quorum names, %v are affected", got)
	}

	const onThree = 6 // on a damaged host, h3 and h4
	for state, want := range map[health.ReplicaState]bool{
		health.ReplicaVotes: false, health.ReplicaLags: false, health.ReplicaLost: true, health.ReplicaOutdated: true,
	} {
		states := slices.Repeat([]health.Shard{{State: "degraded", Replicas: []health.Replica{{Host: "h3", State: state}}}}, len(m.Shards))
		if got := slices.Contains(f.alsoDiscarded(states), onThree); got != want {
			t.Errorf("a shard whose second replica %s is affected: %t", state, got)
		}
	}
}

func TestTheReplicasOfAShardAreListedNewestFirst(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		for host := range ashlar.HostID(3) {
			c.objects.put("a").replicaOn(host + 1)
		}
		ask := func(ctx context.Context, host ashlar.HostID, req wire.BackupRequest) (wire.BackupReply, error) {
			return fakeHost{c: c, id: host}.Backup(ctx, req)
		}
		all, _, err := (&Findings{Map: c.m}).replicas(c.Context(), ask, 1)
		if err != nil || len(all) != 3 || all[0].Host != 3 || all[2].Host != 1 {
			c.Errorf("the replicas are %+v: %v", all, err)
		}
	})
}
