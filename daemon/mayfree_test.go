package daemon

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/wire"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	placementwire "ashlar/placement/wire"
)

// mapServer is a member of the quorum that sends one map to every watch.
type mapServer struct {
	grpc.ClientConnInterface
	grpc.ClientStream
	m *topology.Map
}

func (s *mapServer) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return s, nil
}
func (s *mapServer) SendMsg(any) error { return nil }
func (s *mapServer) CloseSend() error  { return nil }
func (s *mapServer) RecvMsg(reply any) error {
	proto.Merge(reply.(proto.Message), &placementwire.WatchReply{Map: placementwire.FromMap(s.m)})
	return nil
}

// oneVersion is metadata in which every key has the same extent.
type oneVersion struct {
	References
	extent ashlar.Extent
}

func (v oneVersion) VersionExtents(context.Context, ashlar.BucketID, string) ([]ashlar.Extent, error) {
	return []ashlar.Extent{v.extent}, nil
}

const (
	// indexDelay is the time that slowDisks needs for one lookup.
	indexDelay = time.Second
	// largeKeyLookups is the number of lookups for all stripes of a largeKey.
	largeKeyLookups = 4
)

// slowDisks has all pieces but those of one stripe.
type slowDisks struct {
	client.Host
	lost ashlar.StripeID
}

func (d *slowDisks) HasPieces(ctx context.Context, _ ashlar.DiskID, ids []wire.PieceID) (has []bool, _ error) {
	for _, id := range ids {
		has = append(has, id.Stripe != d.lost)
	}
	return has, ashlar.Sleep(ctx, indexDelay)
}

// largeKey is the only host of a cluster, which has no sign of a restore, and a key there.
type largeKey struct {
	*Host
	quorum *mapServer
	disks  *slowDisks
	bucket ashlar.BucketID
	extent ashlar.Extent
}

func newLargeKey(t *testing.T) *largeKey {
	code, m := ashlar.Code{K: 2, M: 1}, fourHosts()
	m.Hosts, m.NextHost, m.Level = m.Hosts[1:2], 2, topology.CurrentLevel()
	m.Shards[0].Replicas, m.NextReplica = []topology.Replica{{ID: 1, Host: 1}}, 2
	for i := range m.Disks {
		m.Disks[i].ID, m.Disks[i].Host = ashlar.DiskID{byte(i + 1)}, 1
	}
	k := &largeKey{
		quorum: &mapServer{m: m}, disks: &slowDisks{}, bucket: ashlar.BucketID{1},
		extent: ashlar.Extent{Write: 1, Bytes: largeKeyLookups * stripesPerLookup * 4096, StripeBytes: 4096, Large: code, Small: code},
	}
	place, err := placement.New(placement.Config{Members: []string{"member"}, Dial: func(string) grpc.ClientConnInterface { return k.quorum }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(place.Close)
	if err := place.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	k.Host = &Host{id: 1, boot: m.Hosts[0].Boot, place: place, registry: client.NewHosts(place.Map), referee: oneVersion{extent: k.extent}}
	t.Cleanup(func() { k.registry.Close() })
	k.registry.Direct(1, k.disks)
	if k.suspectsRestore() {
		t.Fatal("a restore is suspected from the start")
	}
	return k
}

// showRestore gives the host a map with the sign of a restore.
func (k *largeKey) showRestore(t *testing.T) {
	k.quorum.m.Epoch++
	k.quorum.m.CheckDue = true
	if err := k.place.Refresh(t.Context()); err != nil {
		t.Error(err)
	}
}

// loseUnsampled loses a stripe that a sample does not include.
func (k *largeKey) loseUnsampled() { k.disks.lost = k.extent.Stripe(k.bucket, "key", 1).ID }

func TestTrashLookupOutlastsTheDeadlineButNotTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		short, cancel := context.WithTimeout(t.Context(), indexDelay*3/2)
		defer cancel()
		if err := k.mayFreeTrash(t.Context(), short, k.bucket, "key"); err != nil {
			t.Errorf("the trash of an intact key: %v", err)
		}
		if err := k.mayFreeTrash(short, t.Context(), k.bucket, "key"); !errors.Is(err, errKept) {
			t.Errorf("on a host that has stopped: %v", err)
		}
		k.loseUnsampled()
		if err := k.mayFreeTrash(t.Context(), t.Context(), k.bucket, "key"); !errors.Is(err, errKept) {
			t.Errorf("the trash of a key that has lost a stripe: %v", err)
		}
	})
}

// The restore takes a stripe that has been looked up already.
func TestRestoreDuringTheLookupKeepsTrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		var restore sync.WaitGroup
		restore.Go(func() {
			time.Sleep(largeKeyLookups*indexDelay - indexDelay/2)
			k.showRestore(t)
		})
		err := k.mayFreeTrash(t.Context(), t.Context(), k.bucket, "key")
		restore.Wait()
		if !errors.Is(err, errKept) {
			t.Errorf("a restore during the lookup: %v", err)
		}
		if err := k.mayFreeTrash(t.Context(), t.Context(), k.bucket, "key"); err != nil {
			t.Errorf("the next lookup, which finds the key intact: %v", err)
		}
	})
}

// The orphans that a restore brings back are due only after its sign, which ends the sampling.
func TestOrphansOfALargeKeyAreKeptAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		k.showRestore(t)
		if err := k.mayFree(t.Context(), k.bucket, "key"); err != nil {
			t.Errorf("an intact key: %v", err)
		}
		k.loseUnsampled()
		if err := k.mayFree(t.Context(), k.bucket, "key"); !errors.Is(err, errKept) {
			t.Errorf("a key that has lost a stripe: %v", err)
		}
	})
}
