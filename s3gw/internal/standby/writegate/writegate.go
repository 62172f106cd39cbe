// Package writegate is what every write of a paired cluster must pass, and the rows that it leaves for
// the other site. Package sitesync explains the mechanism.
//
// Each metadata shard has one gate row. A transaction that changes a bucket, an identity or a
// version depends on the version of that row. So when a gate has closed, no request commits any
// more, however long it has been in flight and whatever its gateway has cached.
//
// A cluster that was never paired has no such rows. Its object writes do not even look for them:
// only the mark of a bucket partition, on which they depend anyway, sends them here.
//
// All keys begin with 'S'. Times are 8 bytes of nanoseconds, big-endian. O is an Object: bucket
// id(16), key, 0x00, version(16).
//
//	key                value                  where
//	'S' 'g'            mode(1) step(8)        every shard: the gate
//	'S' 'q' 'i' row    time                   shard 0: an identity's row has changed
//	'S' 'q' 'b' row    time                   shard 0: a bucket's row has changed
//	'S' 'q' 'o' O      time, bucket name      a version has changed; zeros mean the null version
//	'S' 'n' O          time, bucket name      a note entry: the version's notes of bucket replication have changed
//	'S' 't' O          time                   a tombstone: this site had the version, and dropped it
//	'S' 'r' time O     time, bucket name      a standby is to remove the version; see Object.Removal
//	'S' 'u' time O     time, bucket name      an upload holds content from the other site
//	'S' 'c' id         JSON                   a replication.Conflict
//	'S' 'm' bucket id  bucket name            shard 0: the bucket was renamed, to keep it
//	'S' 'l' name       0x01                   shard 0: the bucket may belong to this site alone
//	'S' 's'            JSON                   shard 0: the state of package sitesync
//
// Rows about a version are on the shard of its transaction. They stay there if its partition moves.
package writegate

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
)

// Mode says which writes a gate admits. The numbers are stored.
type Mode byte

const (
	// Absent is the mode of a shard without a gate row.
	Absent Mode = iota
	// Free admits clients: the pair was dissolved.
	Free
	// Open admits clients, and logs what they change.
	Open
	// Paused admits nobody, for the seconds of a switch-over.
	Paused
	// Closed admits only what the primary sends.
	Closed
)

// The rejections of a gate. Nothing was applied.
var (
	ErrStandby = errors.New("this site is a read-only standby: send writes to the primary site, or run `ashlar site promote` here")
	ErrPaused  = errors.New("the sites are changing roles: repeat the request")
	ErrSession = errors.New("the sites have begun another session")
)

// Gate is the row of one shard.
type Gate struct {
	Mode Mode
	// Step grows with every change of the gates. At a standby it also names the primary's session.
	Step uint64
	// version is that of the row.
	version uint64
}

// knownGate is a gate, with the generation that the cluster map had before the gate was read.
type knownGate struct {
	Gate
	generation uint64
}

var gateKey = []byte{Kind, 'g'}

// Cond holds while the gate is as it was read.
func (g Gate) Cond() meta.Cond {
	if g.Mode == Absent {
		return meta.Cond{Key: gateKey, Kind: meta.CondAbsent}
	}
	return meta.Cond{Key: gateKey, Kind: meta.CondVersion, Version: g.version}
}

// Replace returns the transaction that replaces the gate as it was read.
func (g Gate) Replace(mode Mode, step uint64) *meta.Txn {
	return &meta.Txn{Conds: []meta.Cond{g.Cond()}, Puts: []meta.Put{{Key: gateKey, Value: binary.BigEndian.AppendUint64([]byte{byte(mode)}, step)}}}
}

// Paired reports whether the cluster is one of two sites.
func (g Gate) Paired() bool { return g.Mode > Free }

// Writer is a kind of writer.
type Writer uint8

const (
	// Client is a request, or a job that acts for a bucket's owner.
	Client Writer = iota
	// Recovery repairs this site's own rows, or records what has already happened. It is never rejected.
	Recovery
	// Primary is what a standby receives.
	Primary
	// Returning is what a primary receives from a former one.
	Returning
)

// Pass says who writes. The zero Pass is a client's.
type Pass struct {
	Writer Writer
	// Session is the Step that a standby has given to its primary.
	Session uint64
}

// Write is a transaction that must pass a gate.
type Write struct {
	Pass
	// Paired says that the shard must have a gate. A new shard gets one within seconds.
	Paired bool
	// Log is written with the transaction if the other site must learn of it. Tombstones is written at both the
	// primary and the standby.
	Log, Tombstones []meta.Put
}

func (g Gate) admit(w *Write) error {
	switch {
	case w.Writer == Recovery:
		return nil
	case w.Writer == Primary && (g.Mode != Closed || g.Step != w.Session), w.Writer == Returning && g.Mode != Open:
		return ashlar.E("site", "", ashlar.Denied, ErrSession)
	case w.Writer != Client:
		return nil
	case g.Mode == Closed:
		return ashlar.E("site", "", ashlar.Denied, ErrStandby)
	case g.Mode == Paused, g.Mode == Absent && w.Paired:
		return ashlar.E("site", "", ashlar.Unavailable, ErrPaused)
	}
	return nil
}

// Keeper remembers the gates of a cluster. What it remembers may be outdated: a transaction that assumes a
// wrong state is rejected by its shard, and decided again.
type Keeper struct {
	// Get returns nil if there is no such row.
	Get func(context.Context, ashlar.ShardID, []byte) (*meta.Row, error)
	// Map returns the newest cluster map, nil if there is none.
	Map func() *topology.Map

	known sync.Map // ashlar.ShardID to knownGate
}

// Known returns a gate as it was last read.
func (k *Keeper) Known(shard ashlar.ShardID) Gate { return k.load(shard).Gate }

func (k *Keeper) load(shard ashlar.ShardID) knownGate {
	known, _ := k.known.Load(shard)
	g, _ := known.(knownGate)
	return g
}

func (k *Keeper) generation() uint64 {
	if m := k.Map(); m != nil {
		return m.Generation
	}
	return 0
}

// Read returns a gate as it is now.
func (k *Keeper) Read(ctx context.Context, shard ashlar.ShardID) (g Gate, err error) {
	generation := k.generation()
	r, err := k.Get(ctx, shard, gateKey)
	if err != nil {
		return g, err
	}
	if r != nil {
		if len(r.Value) != 9 || Mode(r.Value[0]) == Absent || Mode(r.Value[0]) > Closed {
			return g, ashlar.E("site: gate", "", ashlar.Invalid, errors.New("the row was written by a newer program"))
		}
		g = Gate{Mode(r.Value[0]), binary.BigEndian.Uint64(r.Value[1:]), r.Version}
	}
	k.known.Store(shard, knownGate{g, generation})
	return g, nil
}

// Admit returns a gate that admits the write, or the rejection of the gate as it is now.
func (k *Keeper) Admit(ctx context.Context, shard ashlar.ShardID, w *Write) (Gate, error) {
	// After a recovery, another gate can have the version that is remembered.
	if g := k.load(shard); g.admit(w) == nil && (g.Mode == Absent || g.generation == k.generation()) {
		return g.Gate, nil
	}
	g, err := k.Read(ctx, shard)
	if err != nil {
		return g, err
	}
	return g, g.admit(w)
}

// Commit passes commit a copy of txn that depends on the shard's gate. The conditions of txn keep
// their positions.
func (k *Keeper) Commit(ctx context.Context, shard ashlar.ShardID, w *Write, txn *meta.Txn, commit func(*meta.Txn) error) error {
	for {
		g, err := k.Admit(ctx, shard, w)
		if err != nil {
			return err
		}
		gated := *txn
		gated.Conds, gated.Adds = append(slices.Clip(txn.Conds), g.Cond()), slices.Clip(txn.Adds)
		if g.Paired() {
			gated.Puts = slices.Concat(txn.Puts, w.Tombstones)
		}
		if g.Paired() && w.Writer != Primary {
			gated.Puts = append(gated.Puts, w.Log...)
		}
		err = commit(&gated)
		if failed, ok := errors.AsType[*meta.ConditionError](err); !ok || failed.Index != len(txn.Conds) {
			return err
		}
		if _, err := k.Read(ctx, shard); err != nil {
			return err
		}
	}
}
