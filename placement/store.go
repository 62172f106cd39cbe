package placement

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// The keys in the quorum.
const (
	keyMap       = "ashlar/map"        // the map, as wire.Map
	keyChange    = "ashlar/map-change" // what makes the newest map of that one, if it is not; see change.go
	keyScheduler = "ashlar/scheduler"  // who may write them; see mandate
)

const (
	// storeTimeout bounds one call to the quorum, with a second more for every so
	// many bytes.
	storeTimeout        = 4 * time.Second
	storeBytesPerSecond = 4 * ashlar.MiB
)

// mandate is what keyScheduler says: "<term> <member>", and in a second line the
// raft term when it was written. The first release wrote the first line only, with
// the raft term as term.
type mandate struct{ term, raft uint64 }

func (m mandate) text(member string) string {
	return fmt.Sprintf("%d %s\nraft %d", m.term, member, m.raft)
}

func parseMandate(b []byte) (m mandate, err error) {
	if _, err := fmt.Sscanf(string(b), "%d", &m.term); err != nil {
		return m, err
	}
	m.raft = m.term
	if _, line, ok := strings.Cut(string(b), "\nraft "); ok {
		_, err = fmt.Sscanf(line, "%d", &m.raft)
	}
	return m, err
}

// claim is the right to write the map. It ends when another member claims it.
type claim struct {
	cli    *clientv3.Client
	member string
	mandate
	// Revisions of the keys, as we know them; 0 if there is none.
	schedulerRev, mapRev, changeRev int64
	encoded                         []byte // the newest map
	whole                           []byte // what keyMap says
	changed                         int    // bytes of changes that were written since
	// wholeMax is the size from which on a map is written as a change.
	wholeMax int
	// format is the one that keyScheduler names.
	format claimFormat
}

// takeClaim makes this member the one that may write, unless a later term has
// been seen, and returns the map as it is, nil if there is none.
//
// Leadership in the engine does not protect the map by itself: the engine
// passes proposals of any member on to its leader. So every write demands, in
// its own transaction, that the claim still stands.
//
// Terms begin anew when etcd's tools restore a snapshot. A claim that was written
// in a raft term that is yet to come is from before that, and rules no more.
func takeClaim(ctx context.Context, cli *clientv3.Client, name string, term uint64) (*claim, *topology.Map, error) {
	const op = "placement: claim"
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	seen, err := cli.Get(ctx, keyScheduler)
	if err != nil {
		return nil, nil, ashlar.E(op, name, ashlar.Unavailable, err)
	}
	rev, now, format := int64(0), seen.Header.GetRaftTerm(), formatShared
	if len(seen.Kvs) > 0 {
		rev = seen.Kvs[0].ModRevision
		var text []byte
		format, text = cutFormat(seen.Kvs[0].Value)
		other, err := parseMandate(text)
		if err != nil || other.term > term && other.raft <= now {
			return nil, nil, ashlar.E(op, name, ashlar.Stale, fmt.Errorf("term %d, but %q rules", term, seen.Kvs[0].Value))
		}
	}
	txn, err := cli.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(keyScheduler), "=", rev)).
		Then(clientv3.OpPut(keyScheduler, mandate{term, now}.value(name, format)), clientv3.OpGet(keyMap, clientv3.WithPrefix())).
		Commit()
	if err != nil {
		return nil, nil, ashlar.E(op, name, ashlar.Unavailable, err)
	}
	if !txn.Succeeded {
		return nil, nil, ashlar.E(op, name, ashlar.Stale, fmt.Errorf("another member claimed it"))
	}
	c := &claim{cli: cli, member: name, mandate: mandate{term, now}, schedulerRev: txn.Header.Revision, wholeMax: wholeBytesMax, format: format}
	for _, kv := range txn.Responses[1].GetResponseRange().Kvs {
		if c.encoded, err = newest(kv, &c.whole); err != nil {
			return nil, nil, err
		}
		if string(kv.Key) == keyMap {
			c.mapRev = kv.ModRevision
		} else {
			c.changeRev = kv.ModRevision
		}
	}
	if c.encoded == nil {
		return c, nil, nil
	}
	m, err := wire.Decode(c.encoded)
	return c, m, err
}

// write stores the next map. Kind Stale means that the claim has ended or the
// map was changed by somebody else; after Unavailable it is open whether the
// map was stored. The audit record, unless nil, is stored in the same transaction.
func (c *claim) write(ctx context.Context, m *topology.Map, record *command) error {
	const op = "placement: write map"
	value, err := wire.Encode(m)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout+time.Duration(len(value))*time.Second/storeBytesPerSecond)
	defer cancel()
	next, ops, err := c.plan(value)
	if err != nil {
		return err
	}
	format := formatOf(m)
	if format != c.format {
		ops = append(ops, clientv3.OpPut(keyScheduler, c.value(c.member, format)))
	}
	txn, err := c.cli.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(keyScheduler), "=", c.schedulerRev),
			clientv3.Compare(clientv3.ModRevision(keyMap), "=", c.mapRev),
			clientv3.Compare(clientv3.ModRevision(keyChange), "=", c.changeRev)).
		Then(record.with(ops...)...).
		Commit()
	if err != nil {
		return ashlar.E(op, c.member, ashlar.Unavailable, err)
	}
	if !txn.Succeeded {
		return ashlar.E(op, c.member, ashlar.Stale, fmt.Errorf("another member schedules now"))
	}
	record.settle()
	next(txn.Header.Revision)
	if format != c.format {
		c.format, c.schedulerRev = format, txn.Header.Revision
	}
	return nil
}

// forget gives up the maps before the newest, so that the store holds but one.
func (c *claim) forget(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := c.cli.Compact(ctx, max(c.mapRev, c.changeRev, c.schedulerRev))
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return ashlar.E("placement: compact", "", ashlar.Unavailable, err)
	}
	return nil
}

// follow hands every map that this member's own copy of the state holds or
// will hold to accept, until ctx ends. It needs no quorum.
func follow(ctx context.Context, cli *clientv3.Client, accept func(m *topology.Map, encoded []byte)) error {
	var whole []byte
	take := func(kv *mvccpb.KeyValue) error {
		encoded, err := newest(kv, &whole)
		if err != nil {
			return err
		}
		m, err := wire.Decode(encoded)
		if err == nil {
			accept(m, encoded)
		}
		return err
	}
	gctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	got, err := cli.Get(gctx, keyMap, clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return ashlar.E("placement: follow", "", ashlar.Unavailable, err)
	}
	for _, kv := range got.Kvs {
		if err := take(kv); err != nil {
			return err
		}
	}
	for resp := range cli.Watch(ctx, keyMap, clientv3.WithPrefix(), clientv3.WithRev(got.Header.Revision+1)) {
		if err := resp.Err(); err != nil {
			return ashlar.E("placement: follow", "", ashlar.Unavailable, err)
		}
		for _, ev := range resp.Events {
			if ev.Type == mvccpb.Event_PUT {
				if err := take(ev.Kv); err != nil {
					return err
				}
			}
		}
	}
	return ashlar.E("placement: follow", "", ashlar.Unavailable, fmt.Errorf("the watch ended"))
}
