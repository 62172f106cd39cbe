package replica

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/seedtest"
)

// A flipped bit in a file of one host's store costs the replicas there and nothing else:
// the process lives, the host says what it lost, and new replicas take their place.
func TestDamagedStoreCostsItsReplicasOnly(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	c := newCluster(t, 3, 1, 3, false)
	c.startAll()
	store := c.store()
	random := seedtest.Rand(t)
	value := make([]byte, 64*ashlar.KiB)
	for i := range 64 {
		for j := range value {
			value[j] = byte(random.Uint32())
		}
		mustCommit(t, store, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: []byte(fmt.Sprint("big", i)), Value: value}}})
	}
	mustCommit(t, store, simplePut("k", "v"))
	waitSame(t, c, 0)
	if err := c.host(2).db.Flush(); err != nil {
		t.Fatal(err)
	}
	c.kill(2)
	tables, _ := filepath.Glob(filepath.Join(c.hosts[2].dir, "*.sst"))
	if len(tables) == 0 {
		t.Fatal("the store has no tables")
	}
	for _, name := range tables {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		b[8] ^= 1 // a start reads the first row, but the middle of a table only if compaction has left it small
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	c.start(2) // it reads some of the tables at once
	if _, err := os.Stat(c.hosts[2].dir + asideSuffix); err != nil {
		t.Fatalf("the damaged store was not put aside: %v", err)
	}
	replaceOn2(t, c)
}

// Damage that is met while the host runs stops its replicas, and the next start puts the
// store aside.
func TestDamageOfARunningStore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, 3, false)
	c.startAll()
	mustCommit(t, c.store(), simplePut("k", "v"))
	waitSame(t, c, 0)
	c.host(2).damaged(pebble.DataCorruptionInfo{Path: "000007.sst", Details: errors.New("checksum mismatch")})
	if got := c.host(2).Lost(); len(got) != 1 {
		t.Fatalf("reported as lost: %v", got)
	}
	mustCommit(t, c.store(), simplePut("k", "v"))
	c.kill(2)
	c.start(2)
	replaceOn2(t, c)
}

// Rows that no other host has never count as absent: a store with the only replica continues with what can be
// read, and replicas that were all lost do not start again empty.
func TestDamageNeverMakesRowsAbsent(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	for _, hosts := range []int{1, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			c := newCluster(t, hosts, 1, hosts, false)
			c.startAll()
			mustCommit(t, c.store(), simplePut("k", "v"))
			waitSame(t, c, 0)
			for id := range c.hosts {
				c.host(id).damaged(pebble.DataCorruptionInfo{Path: "000007.sst", Details: errors.New("checksum mismatch")})
			}
			for id := range c.hosts {
				c.kill(id)
				c.start(id)
			}
			if hosts == 1 {
				mustRead(t, c.store(), "k", "v")
				if _, err := c.host(1).position(t.Context(), 0); !c.host(1).Damaged() || !ashlar.Is(err, ashlar.Corrupt) {
					t.Errorf("the damage is forgotten after a restart: %v", err)
				}
				if err := c.host(1).discard(); err != nil {
					t.Fatal(err)
				}
				c.kill(1)
				c.start(1)
				c.eventually("the discarded replica is lost", func() bool { return len(c.host(1).Lost()) == 1 })
				if err := c.host(1).discard(); !ashlar.Is(err, ashlar.Denied) {
					t.Errorf("an intact store is discarded: %v", err)
				}
				return
			}
			for range 20 {
				if _, err := c.store().Get(testCtx(t, 10*testTick), 0, []byte("k")); !ashlar.Is(err, ashlar.Unavailable) {
					t.Fatalf("all replicas are lost, and a row is %v", err)
				}
			}
		})
	}
}

// replaceOn2 gives the shard a new replica on host 2, where its old one is lost.
func replaceOn2(t *testing.T, c *cluster) {
	t.Helper()
	c.eventually("the host reports its replica as lost", func() bool { return len(c.host(2).Lost()) == 1 })
	mustCommit(t, c.store(), simplePut("k", "w"))
	tm := c.topology().Clone()
	tm.Epoch++
	tm.NextReplica = 1000
	for i := range tm.Shards[0].Replicas {
		if r := &tm.Shards[0].Replicas[i]; r.Host == 2 {
			r.ID = 777
		}
	}
	c.setMap(tm)
	waitSame(t, c, 0)
	c.eventually("the lost replica is gone", func() bool { return len(c.host(2).Lost()) == 0 })
	mustRead(t, c.store(), "k", "w")
}
