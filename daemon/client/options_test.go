package client

import (
	"context"
	"errors"
	"net"
	"reflect"
	"testing"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

// arrival has the options of a call as they reach a host.
type arrival struct{ argument, inContext meta.Options }

// optionHost takes options only as an argument: a layer that calls a method without them panics.
type optionHost struct {
	wire.Shards
	arrivals arrivals
}

func (h *optionHost) Calls() (meta.Store, meta.Calls) { return h, h.arrivals }

type arrivals chan arrival

func (a arrivals) note(ctx context.Context, opts meta.Options) error {
	a <- arrival{opts, meta.OptionsOf(ctx)}
	return nil
}

func (a arrivals) Get(ctx context.Context, opts meta.Options, _ ashlar.ShardID, _ []byte) (meta.Row, error) {
	return meta.Row{}, a.note(ctx, opts)
}

func (a arrivals) Scan(ctx context.Context, opts meta.Options, _ ashlar.ShardID, _ meta.ScanRequest) (meta.ScanPage, error) {
	return meta.ScanPage{}, a.note(ctx, opts)
}

func (a arrivals) Commit(ctx context.Context, opts meta.Options, _ ashlar.ShardID, _ *meta.Txn) error {
	return a.note(ctx, opts)
}

func (a arrivals) GetAt(ctx context.Context, opts meta.Options, _ ashlar.ShardID, _ []byte, _ meta.At) (meta.Row, meta.Seen, error) {
	return meta.Row{}, meta.Seen{}, a.note(ctx, opts)
}

func (a arrivals) ScanAt(ctx context.Context, opts meta.Options, _ ashlar.ShardID, _ meta.ScanRequest, _ meta.At) (meta.ScanPage, meta.Seen, error) {
	return meta.ScanPage{}, meta.Seen{}, a.note(ctx, opts)
}

func overGRPC(t *testing.T, host wire.Shards) wire.Shards {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(wire.ShardsServerOptions()...)
	wire.RegisterShards(server, host)
	go server.Serve(listener) // ends with Stop
	t.Cleanup(server.Stop)
	conn, err := wire.DialShards(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestOptionsReachTheHostAsAnArgument(t *testing.T) {
	all := meta.Options{Guard: meta.Guard{Key: []byte("g")}, Removal: true, Journaled: true, Generation: new(uint64(7)), Import: ashlar.ID{1}, Unjournaled: true}

	host := &optionHost{arrivals: make(arrivals, 5)}
	relaying := new(Hosts).Relay(1, host)
	for route, shards := range map[string]wire.Shards{"in process": relaying, "relayed": wire.BindRelay(relaying, 1), "gRPC": overGRPC(t, relaying)} {
		m := NewMeta(metaMap, func(ashlar.HostID) (wire.Shards, error) { return shards, nil })
		ctx, direct := t.Context(), meta.Bind(m, all)
		for _, store := range []meta.Store{direct, meta.Bind(&struct{ *Meta }{m}, all)} {
			_, _ = store.Get(ctx, 0, []byte("k"))
			_, _ = store.Scan(ctx, 0, meta.ScanRequest{Limit: 1})
			_ = store.Commit(ctx, 0, putOne())
			_, _, _ = store.(meta.Followers).GetAt(ctx, 0, []byte("k"), meta.At{})
			_, _, _ = store.(meta.Followers).ScanAt(ctx, 0, meta.ScanRequest{Limit: 1}, meta.At{})
			if len(host.arrivals) != 5 {
				t.Fatalf("%s: %d calls arrived, want 5", route, len(host.arrivals))
			}
			for i := range 5 {
				got := <-host.arrivals
				if !reflect.DeepEqual(got.argument, all) {
					t.Errorf("%s: call %d has %+v", route, i, got.argument)
				}
				if store == direct && !got.inContext.IsZero() {
					t.Errorf("%s: the context of call %d has %+v", route, i, got.inContext)
				}
			}
		}
	}
}

// restartedHost knows other runs of the hosts than any caller.
type restartedHost struct{ wire.Shards }

func (restartedHost) Commit(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn) error {
	return &wire.Restarted{Boots: meta.OptionsOf(ctx).Boots + 1}
}

func TestBootsTravelBothWays(t *testing.T) {
	shards := overGRPC(t, restartedHost{})
	m := NewMeta(metaMap, func(ashlar.HostID) (wire.Shards, error) { return shards, nil })
	err := meta.Bind(m, meta.Options{Boots: 7}).Commit(t.Context(), 0, putOne())
	if got, ok := errors.AsType[*wire.Restarted](err); !ok || got.Boots != 8 {
		t.Errorf("got %#v", err)
	}
}

// embedding replaces one method of a Meta.
type embedding struct {
	*Meta
	removal bool
}

func (e *embedding) Commit(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn) error {
	e.removal = meta.OptionsOf(ctx).Removal
	return nil
}

func TestAWrapperIsNotBypassed(t *testing.T) {
	e := &embedding{Meta: NewMeta(metaMap, nil)}
	err := meta.Bind(e, meta.Options{Removal: true}).Commit(t.Context(), 0, putOne())
	if err != nil || !e.removal {
		t.Errorf("the wrapper has not seen the option: %v", err)
	}
}
