package placement

import (
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/wire"
)

// A large map is not written again for every change. keyMap holds a base map, and keyChange the
// difference between that and the newest map. Once the changes that were written add up to the
// size of a full map, keyMap gets the newest map and keyChange is deleted.

// wholeBytesMax is the size up to which maps are always written in full.
const wholeBytesMax = 256 << 10

// newest returns the newest map after reading kv. The caller passes the keys in their order, and whole
// keeps the value of keyMap between the calls.
func newest(kv *mvccpb.KeyValue, whole *[]byte) ([]byte, error) {
	if string(kv.Key) == keyMap {
		*whole = kv.Value
		return kv.Value, nil
	}
	change := &wire.MapChange{}
	if err := proto.Unmarshal(kv.Value, change); err != nil {
		return nil, ashlar.E("placement: read map", string(kv.Key), ashlar.Corrupt, err)
	}
	return wire.Apply(change, *whole)
}

// plan returns how the next map is written, and what the claim knows once that is done.
func (c *claim) plan(value []byte) (done func(rev int64), ops []clientv3.Op, err error) {
	if len(c.whole) > c.wholeMax {
		change, err := proto.Marshal(wire.Change(c.whole, value))
		if err != nil {
			return nil, nil, ashlar.E("placement: write map", c.member, ashlar.Internal, err)
		}
		if c.changed+len(change) < len(c.whole) {
			ops = append(ops, clientv3.OpPut(keyChange, string(change)))
			return func(rev int64) {
				c.changeRev, c.encoded, c.changed = rev, value, c.changed+len(change)
			}, ops, nil
		}
	}
	ops = append(ops, clientv3.OpPut(keyMap, string(value)))
	if c.changeRev != 0 {
		ops = append(ops, clientv3.OpDelete(keyChange))
	}
	return func(rev int64) {
		c.mapRev, c.changeRev, c.encoded, c.whole, c.changed = rev, 0, value, value, 0
	}, ops, nil
}
