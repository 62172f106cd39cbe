package replica

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/wire"
)

// appendOfBytes returns a message for which messageBytes returns size.
func appendOfBytes(index uint64, size int) wire.RaftMessage {
	m := wire.RaftMessage{To: 2, Raft: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Index: &index}}}}
	m.Raft.Entries[0].Data = make([]byte, size-messageBytes(&m))
	return m
}

func TestParcelsKeepEveryMessageInOrder(t *testing.T) {
	const messages, perParcel = 10, 4
	m := appendOfBytes(1, sendBytesMax/perParcel)
	for perBatch := 1; perBatch <= messages; perBatch++ {
		var all []wire.RaftMessage
		for m.From = 0; m.From < messages; m.From++ {
			all = append(all, m)
		}
		var rest []*wire.RaftBatch
		for part := range slices.Chunk(all, perBatch) {
			rest = append(rest, &wire.RaftBatch{From: 1, Bulk: true, Messages: part})
		}
		for want := range slices.Chunk(all, perParcel) {
			var parcel *wire.RaftBatch
			parcel, rest = merge(rest)
			if parcel.From != 1 || !parcel.Bulk || !slices.EqualFunc(parcel.Messages, want, func(a, b wire.RaftMessage) bool { return a.From == b.From }) {
				t.Fatalf("batches of %d: the parcel from message %d on has %d messages", perBatch, want[0].From, len(parcel.Messages))
			}
		}
		if len(rest) > 0 {
			t.Errorf("batches of %d: %d are left", perBatch, len(rest))
		}
	}
}

// slowShards takes small parcels at once, and never responds to bulk.
type slowShards struct {
	wire.Shards
	small, bulk, waiting atomic.Int64
}

func (s *slowShards) Deliver(ctx context.Context, parcel *wire.RaftBatch) error {
	if !parcel.Bulk {
		context.AfterFunc(ctx, func() { s.small.Add(1) }) // counts only if the sender ends the context
		return nil
	}
	s.bulk.Add(1)
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	<-ctx.Done()
	time.Sleep(time.Millisecond)
	return ctx.Err()
}

func TestStalledBulkDelaysNeitherHeartbeatsNorAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := &slowShards{}
		link := NewLink(func(ashlar.HostID) (wire.Shards, error) { return peer, nil }, nil)
		send := func(m wire.RaftMessage, wantSmall, wantBulk int64) {
			t.Helper()
			link.Send(2, &wire.RaftBatch{From: 1, Messages: []wire.RaftMessage{m}})
			synctest.Wait()
			if peer.small.Load() != wantSmall || peer.bulk.Load() != wantBulk || link.Unreachable(2) {
				t.Errorf("%d small parcels and %d of bulk, want %d and %d; unreachable: %t", peer.small.Load(), peer.bulk.Load(), wantSmall, wantBulk, link.Unreachable(2))
			}
		}
		heartbeat := func(commit uint64) wire.RaftMessage {
			return wire.RaftMessage{To: 2, Raft: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Commit: &commit}}
		}
		send(appendOfBytes(1, bulkBytesMin-1), 1, 0)
		send(appendOfBytes(2, bulkBytesMin), 1, 1)
		send(heartbeat(1), 2, 1)
		send(appendOfBytes(3, 100), 2, 1) // waits behind entry 2
		time.Sleep(sendMax + time.Second)
		send(heartbeat(2), 3, 2)
		send(appendOfBytes(4, 100), 4, 2)
		began := time.Now()
		must(t, link.Close())
		if peer.waiting.Load() != 0 || time.Since(began) > time.Second {
			t.Errorf("after %v, Close leaves %d deliveries", time.Since(began), peer.waiting.Load())
		}
		send(heartbeat(4), 4, 2)
	})
}

func TestAHostThatCannotBeDialledIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone := errors.New("the host has left the map")
		var dials atomic.Int64
		link := NewLink(func(ashlar.HostID) (wire.Shards, error) {
			if dials.Add(1) > 1 {
				return nil, gone
			}
			return &slowShards{}, nil
		}, nil)
		defer link.Close()
		for range 2 { // the first is queued before the host leaves
			link.Send(2, &wire.RaftBatch{Messages: []wire.RaftMessage{{To: 2}}})
			synctest.Wait()
		}
		if err := link.SendSnapshot(t.Context(), 2, nil); !errors.Is(err, gone) || !link.Unreachable(2) || dials.Load() != 4 {
			t.Errorf("%v after %d dials; unreachable: %t", err, dials.Load(), link.Unreachable(2))
		}
	})
}
