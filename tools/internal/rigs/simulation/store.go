package simulation

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// memoryStore stands in for etcd. It has the calls that the placement leader makes: reads, and
// transactions that compare revisions.
type memoryStore struct {
	pb.KVClient

	// writeTime is how long a transaction takes, in nanoseconds.
	writeTime atomic.Int64

	mu       sync.Mutex
	revision int64
	keys     map[string]*mvccpb.KeyValue
}

func (s *memoryStore) Range(_ context.Context, req *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.read(req), nil
}

func (s *memoryStore) read(req *pb.RangeRequest) *pb.RangeResponse {
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: s.revision}}
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		kv := s.keys[key]
		if key == string(req.Key) || key > string(req.Key) && key < string(req.RangeEnd) {
			resp.Kvs = append(resp.Kvs, &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value, ModRevision: kv.ModRevision})
		}
	}
	return resp
}

func (s *memoryStore) Txn(ctx context.Context, req *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	if d := s.writeTime.Load(); d > 0 {
		time.Sleep(time.Duration(d))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	for _, c := range req.Compare {
		if s.keys[string(c.Key)].GetModRevision() != c.GetModRevision() {
			return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: s.revision}}, nil
		}
	}
	if s.keys == nil {
		s.keys = map[string]*mvccpb.KeyValue{}
	}
	s.revision++
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: s.revision}, Succeeded: true}
	for _, op := range req.Success {
		done := &pb.ResponseOp{}
		if put := op.GetRequestPut(); put != nil {
			s.keys[string(put.Key)] = &mvccpb.KeyValue{Key: put.Key, Value: put.Value, ModRevision: s.revision}
		} else if del := op.GetRequestDeleteRange(); del != nil {
			delete(s.keys, string(del.Key))
		} else {
			done.Response = &pb.ResponseOp_ResponseRange{ResponseRange: s.read(op.GetRequestRange())}
		}
		resp.Responses = append(resp.Responses, done)
	}
	return resp, nil
}

func (s *memoryStore) Compact(context.Context, *pb.CompactionRequest, ...grpc.CallOption) (*pb.CompactionResponse, error) {
	return &pb.CompactionResponse{}, nil
}

// revert replaces all keys.
func (s *memoryStore) revert(keys map[string]*mvccpb.KeyValue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = keys
}

// snapshot returns the keys. Their values are never changed in place.
func (s *memoryStore) snapshot() map[string]*mvccpb.KeyValue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.keys)
}
