package replica

import (
	"fmt"
	"testing"
	"time"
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
