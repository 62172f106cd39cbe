package replica

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/internal/clocktest"
)

// A power cut takes the effects of the last transactions, which are applied again after the election.
func TestOnlyReplicaShowsAcknowledgedWritesRightAfterACrash(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, 1, true)
	c.syncTime = 20 * time.Millisecond
	c.startAll()
	ctx := testCtx(t, time.Minute)
	for round := range 3 {
		key := fmt.Sprint("key", round)
		mustCommit(t, c.store(), simplePut(key, "value"))
		synced := c.hosts[1].fs.CrashClone(crashAll)
		c.kill(1)
		c.hosts[1].fs = synced
		c.start(1)
		for r := c.replicaOn(1, 0); !r.leading.Load() && ctx.Err() == nil; {
			time.Sleep(100 * time.Microsecond)
		}
		if _, err := c.host(1).Get(ctx, 0, []byte(key)); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}

// A read waits for the other voters when the leader becomes the only one.
func TestReadInFlightWhenTheOtherVotersLeave(t *testing.T) {
	for _, survivor := range []bool{false, true} {
		t.Run(fmt.Sprint("survivor=", survivor), func(t *testing.T) {
			clocktest.WithFakeClock(t, func(t *testing.T) { // in real time, a late host causes an election, which fails the read
				c := newCluster(t, 3, 1, 3, true)
				c.cutLinks = true
				c.startAll()
				mustCommit(t, c.store(), simplePut("key", "value"))
				c.eventually("the first of the list leads", func() bool { return c.replicaOn(1, 0).leading.Load() })
				mustRead(t, c.store(), "key", "value")
				asked := make(chan struct{}, 1)
				c.setSieve(func(_, _ ashlar.HostID, m *raftpb.Message) *raftpb.Message {
					if m.GetType() == raftpb.MsgHeartbeatResp && len(m.GetContext()) > 0 { // it would confirm the read
						loop.Wake(asked)
						m = proto.CloneOf(m)
						m.Context = nil
					}
					return m
				})
				ctx, read := testCtx(t, time.Minute), make(chan error, 1)
				go func() {
					_, err := c.host(1).Get(ctx, 0, []byte("key"))
					read <- err
				}()
				select {
				case <-asked:
				case err := <-read:
					t.Fatalf("the read has not waited: %v", err)
				}
				tm := c.topology().Clone()
				tm.Epoch++
				sh := &tm.Shards[0]
				if survivor {
					sh.Survivor = sh.Replicas[0].ID
				} else {
					sh.Leaving = sh.Replicas[1:]
				}
				sh.Replicas, sh.Moved = sh.Replicas[:1], tm.Epoch
				c.setMap(tm)
				if err := <-read; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
