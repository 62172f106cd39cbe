package wire

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/callmem"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire/shardspb"
)

// modelHost reads without charging, as a host does that relays.
type modelHost struct {
	Shards
	model meta.Store
}

func (h modelHost) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return h.model.Get(ctx, shard, key)
}

func (h modelHost) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return h.model.Scan(ctx, shard, req)
}

func (h modelHost) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return h.model.Commit(ctx, shard, txn)
}

func (modelHost) Backup(context.Context, BackupRequest) (BackupReply, error) {
	return BackupReply{}, ashlar.E("model: backup", "", ashlar.Invalid, nil)
}

func (modelHost) InstallSnapshot(context.Context, *SnapshotChunk) error { return nil }
func (modelHost) Deliver(context.Context, *RaftBatch) error             { return nil }

func serveWithin(t *testing.T, memory *CallMemory) (dial func(...grpc.DialOption) ShardsConn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(append(ShardsServerOptions(), memory.ServerOptions()...)...)
	RegisterShards(server, modelHost{model: metatest.NewModel()})
	go server.Serve(listener) // ends with Stop
	t.Cleanup(server.Stop)
	return func(opts ...grpc.DialOption) ShardsConn {
		conn, err := DialShards(listener.Addr().String(), opts...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

func putLongRow(key string) *meta.Txn {
	txn := putRow(key)
	txn.Puts[0].Value = randomBytes(ashlar.MiB, 1)
	return txn
}

// takeAll waits until the share is unused, and uses it up.
func takeAll(t *testing.T, share *buffer.Share) *buffer.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lease, err := share.Lease(ctx, share.Budget())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestOnlyLargeCallsOfClientsNeedTheirMemory(t *testing.T) {
	memory := NewCallMemory(16 * ashlar.MiB)
	dial := serveWithin(t, memory)
	gateway, host := dial(ForClients()), dial()
	calls := func(conn ShardsConn, txn *meta.Txn) []error {
		put := txn.Puts[0]
		errCommit := conn.Commit(t.Context(), 0, txn)
		row, errGet := conn.Get(t.Context(), 0, put.Key)
		page, errScan := conn.Scan(t.Context(), 0, meta.ScanRequest{Start: put.Key, Limit: 1})
		if errGet == nil && !bytes.Equal(row.Value, put.Value) || errScan == nil && !bytes.Equal(page.Rows[0].Value, put.Value) {
			t.Errorf("%s has another value", put.Key)
		}
		return []error{errCommit, errGet, errScan}
	}
	if err := errors.Join(calls(gateway, putLongRow("long"))...); err != nil {
		t.Fatal(err)
	}
	defer takeAll(t, memory.clientReads).Close()
	defer takeAll(t, memory.clientCommits).Close()
	for i, err := range calls(gateway, putLongRow("long")) {
		if !ashlar.Is(err, ashlar.Busy) {
			t.Errorf("large call %d without memory: %v", i, err)
		}
	}
	if err := errors.Join(calls(gateway, putRow("short"))...); err != nil {
		t.Errorf("a client's brief calls: %v", err)
	}
	if err := errors.Join(calls(host, putLongRow("long"))...); err != nil {
		t.Errorf("a host's large calls: %v", err)
	}
	takeAll(t, memory.otherReads).Close()
}

func TestResponseIsChargedUntilItHasLeft(t *testing.T) {
	for _, lost := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			share := buffer.NewPool().Share(16 * ashlar.MiB)
			reply, _ := chargeRead(t.Context(), share, nil, func(ctx context.Context, _ any) (any, error) {
				callmem.Of(ctx).TryCover(share.Budget())
				return &shardspb.ScanReply{Rows: []*shardspb.Row{{Value: make([]byte, ashlar.MiB)}}}, nil
			})
			data, err := chargingCodec{encoding.GetCodecV2("proto")}.Marshal(reply)
			if err != nil || data.Len() < ashlar.MiB || share.Used() != int64(data.Len()) {
				t.Fatalf("%d bytes are charged for %d: %v", share.Used(), data.Len(), err)
			}
			if lost {
				time.Sleep(sendingMax + time.Second)
			} else {
				data.Free()
			}
			if share.Used() != 0 {
				t.Errorf("connection lost: %v; %d bytes stay charged", lost, share.Used())
			}
		})
	}
}

func TestLongRowAvoidsThePipe(t *testing.T) {
	h, _, shards := startPiped(t, asHost)
	txn := putLongRow("long")
	if err := h.model.Commit(t.Context(), 0, txn); err != nil {
		t.Fatal(err)
	}
	row, err := shards.Get(t.Context(), 0, []byte("long"))
	if err != nil || !bytes.Equal(row.Value, txn.Puts[0].Value) || h.other.Load() != 1 {
		t.Errorf("%d bytes, after %d calls of gRPC: %v", len(row.Value), h.other.Load(), err)
	}
}

func TestRaftHasAConnectionOfItsOwn(t *testing.T) {
	var dialed atomic.Int32
	conn := serveWithin(t, NewCallMemory(ashlar.MiB))(grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		dialed.Add(1)
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}), grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: time.Minute}))
	ctx := t.Context()
	err := errors.Join(conn.Deliver(ctx, &RaftBatch{}), conn.Deliver(ctx, &RaftBatch{Bulk: true}), conn.InstallSnapshot(ctx, &SnapshotChunk{}))
	if err != nil || dialed.Load() != 1 {
		t.Fatalf("Raft has opened %d connections: %v", dialed.Load(), err)
	}
	if err := conn.Commit(ctx, 0, putRow("k")); err != nil || dialed.Load() != 2 {
		t.Errorf("%d connections after a commit: %v", dialed.Load(), err)
	}
}

func TestPiecesOfTheJournalDoNotWaitBehindOthers(t *testing.T) {
	pool := buffer.NewPool()
	defer pool.Close()
	cfg := BytesConfig{Pieces: &recorder{}, Memory: pool.Share(ashlar.MiB), Journal: pool.Share(ashlar.MiB)}
	defer takeAll(t, cfg.Memory).Close()
	server := httptest.NewUnstartedServer(nil)
	server.Config = NewBytesServer(cfg)
	server.Start()
	defer server.Close()
	conn := DialPeer(server.Listener.Addr().String(), Peer{})
	defer conn.Close()
	piece := aPiece(randomBytes(100_000, 1))
	piece.Stripe = ashlar.NewStripeID(ashlar.JournalBucket(), "k", 0, 0, ashlar.JournalWrite)
	if err := conn.PutPiece(t.Context(), piece); err != nil {
		t.Error(err)
	}
}
