package recovery

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// Tests call rows by short names. "n/" is a bucket, "n/x" an object in it, and "x" one in firstBucket.
// "@ann" is a user, and "#1" a row of statistics.
const firstBucket = "b/"

func slotOf(bucket string) row.Slot { return row.Slot{Bucket: ashlar.BucketID{bucket[0]}} }

// newRow returns the row with a name, as it is written now.
func (c *cluster) newRow(name string) meta.Put {
	encode := func(m row.Message) []byte {
		b, err := row.Encode(m)
		must(c.T, err)
		return b
	}
	bucket, key, found := strings.Cut(name, "/")
	if !found {
		bucket, key = firstBucket, name
	}
	switch slot := slotOf(bucket); {
	case name[0] == '@':
		return meta.Put{Key: append([]byte{row.KindIdentity, 'u'}, name[1:]...), Value: []byte(c.now.String())}
	case name[0] == '#':
		return meta.Put{Key: []byte("U" + name), Value: []byte(c.now.String())}
	case key == "":
		return meta.Put{Key: row.BucketKey(bucket), Value: encode(&row.Bucket{Format: row.Format, Id: slot.Bucket[:], Slots: []uint32{1}})}
	default:
		id := row.NewVersionID(c.now)
		return meta.Put{Key: slot.Object(key), Value: encode(&row.Object{Format: row.Format, Version: id[:], NullVersion: true, ModifiedNs: c.now.UnixNano()})}
	}
}

// history is one life of a shard. Each log entry takes a second, and becomes one stripe of the journal.
type history struct {
	c       *cluster
	shard   ashlar.ShardID
	rows    map[string]meta.Row
	lineage journal.Lineage
	// index is the last entry, and changed its time.
	session, index uint64
	changed        time.Time

	link    journal.Header // what all stripes of the session have in common
	stripes uint32         // of the session's changes
}

// storedStripe is a stripe of the journal. Only its first copy is left, on h1.
type storedStripe struct {
	id      ashlar.StripeID
	stream  journal.Stream
	owner   ashlar.Owner
	copy    uint8 // other copies exist only of a witness
	to      uint64
	bytes   []byte
	damaged bool
	// headerCorrupt makes a daemon fail to describe it.
	headerCorrupt bool
}

func stripeIDOf(owner ashlar.Owner) ashlar.StripeID {
	return ashlar.NewStripeID(owner.Bucket, owner.Key, owner.Part, 0, ashlar.JournalWrite)
}

// newHistory begins with an empty checkpoint, and log entry 1.
func (c *cluster) newHistory(shard ashlar.ShardID) *history {
	h := &history{c: c, shard: shard, rows: map[string]meta.Row{}, session: c.newSession(), changed: c.now}
	c.histories = append(c.histories, h)
	return h.checkpoint().apply(h.lineage.Row())
}

func (c *cluster) newSession() uint64 {
	c.now = c.now.Add(time.Second)
	return uint64(c.now.UnixNano())
}

// snapshot returns a copy, from which another history can begin.
func (h *history) snapshot() *history {
	other := *h
	other.rows, other.lineage = maps.Clone(h.rows), slices.Clone(h.lineage)
	return &other
}

func (h *history) handOver() {
	if !slices.Contains(h.c.histories, h) {
		h.c.histories = append(h.c.histories, h)
	}
	next := h.c.newSession()
	h.lineage = append(h.lineage, journal.Handover{From: h.mark(), Time: h.changed, To: next})
	h.link.Parent, h.link.ParentEnd = h.session, h.stripes
	h.session, h.stripes = next, 0
}

// lead begins the next session.
func (h *history) lead() *history {
	h.handOver()
	return h.apply(h.lineage.Row())
}

// reimport begins a session in a new log, as a recovery from the journal does.
func (h *history) reimport() *history {
	h.handOver()
	h.lineage[len(h.lineage)-1].Imported = true
	h.link, h.index = journal.Header{}, 1
	for key, r := range h.rows {
		r.Version = h.index
		h.rows[key] = r
	}
	return h.checkpoint().apply(h.lineage.Row())
}

func (h *history) mark() journal.Mark { return journal.Mark{Session: h.session, Index: h.index} }

// put writes rows, each with a log entry of its own.
func (h *history) put(names ...string) *history {
	for _, name := range names {
		h.c.now = h.c.now.Add(time.Second)
		r := h.c.newRow(name)
		h.c.names[string(r.Key)] = name
		h.commit(r)
	}
	return h
}

func (h *history) remove(name string) *history { return h.apply(meta.Put{Key: h.c.newRow(name).Key}) }

func (h *history) apply(r meta.Put) *history {
	h.c.now = h.c.now.Add(time.Second)
	return h.commit(r)
}

func (h *history) commit(r meta.Put) *history {
	h.index, h.changed = h.index+1, h.c.now
	h.rows[string(r.Key)] = meta.Row{Key: r.Key, Value: r.Value, Version: h.index}
	if r.Value == nil {
		delete(h.rows, string(r.Key))
	}
	h.write(journal.Stream{Shard: h.shard}, h.stripes, h.index-1, journal.AppendRow(nil, r.Key, r.Value))
	h.stripes++
	return h
}

// unjournaled makes changes whose stripes never reach the disks.
func (h *history) unjournaled(change func()) *history {
	before := len(h.c.stripes)
	change()
	h.c.stripes = h.c.stripes[:before]
	return h
}

// putUnjournaled leaves a gap if further changes follow.
func (h *history) putUnjournaled(names ...string) *history {
	return h.unjournaled(func() { h.put(names...) })
}

// damageLast makes the stripe that was written last unreadable.
func (h *history) damageLast() *history {
	h.c.stripes[len(h.c.stripes)-1].damaged = true
	return h
}

func (h *history) sortedRows() (all []meta.Row) {
	for _, key := range slices.Sorted(maps.Keys(h.rows)) {
		all = append(all, h.rows[key])
	}
	return all
}

func (h *history) checkpoint() *history {
	var record []byte
	for _, r := range h.sortedRows() {
		record = journal.AppendRow(record, r.Key, r.Value)
	}
	h.write(journal.Stream{Kind: journal.Checkpoint, Shard: h.shard, Number: uint64(h.stripes)}, 0, 0, record)
	return h
}

// trim deletes all that the session has written so far.
func (h *history) trim() *history {
	h.c.stripes = slices.DeleteFunc(h.c.stripes, func(s *storedStripe) bool { return s.stream.Session == h.session })
	return h
}

// loseCheckpoints takes away those of the session.
func (h *history) loseCheckpoints() *history {
	h.c.stripes = slices.DeleteFunc(h.c.stripes, func(s *storedStripe) bool {
		return s.stream.Session == h.session && s.stream.Kind == journal.Checkpoint
	})
	return h
}

func (h *history) saveMap(m *topology.Map) *history {
	encoded, err := proto.Marshal(secure.FromMap(m))
	must(h.c.T, err)
	h.write(journal.Stream{Kind: journal.Map, Number: uint64(m.Epoch)}, 0, 0, encoded)
	return h
}

// keepWitness makes responses wait for the journal from now on.
func (h *history) keepWitness() *history {
	h.link.Witnessed = true
	for i := range uint8(3) {
		owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.WitnessKey(h.shard)}
		h.c.stripes = append(h.c.stripes, &storedStripe{id: stripeIDOf(owner), owner: owner, copy: i})
	}
	return h
}

func (h *history) write(name journal.Stream, part uint32, from uint64, record []byte) {
	name.Session = h.session
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: name.Key(), Part: part}
	s := &storedStripe{id: stripeIDOf(owner), stream: name, to: h.index, owner: owner,
		bytes: append(make([]byte, journal.HeaderBytes), record...)}
	header := h.link
	header.First, header.Last, header.From, header.To, header.Time = true, true, from, h.index, h.changed
	header.Seal(s.owner, s.bytes)
	h.c.stripes = append(h.c.stripes, s)
}

func (s *storedStripe) piece() Piece {
	return Piece{PieceID: wire.PieceID{Stripe: s.id, Index: s.copy}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: uint32(len(s.bytes)), Owner: s.owner}
}

func (s *storedStripe) read() ([]byte, error) {
	if s.damaged {
		return nil, ashlar.E("read", s.owner.Key, ashlar.Corrupt, nil)
	}
	return s.bytes, nil
}

// set returns the journal as a recovery reads it while no daemon runs.
func (c *cluster) set() *journalread.Set {
	set := &journalread.Set{}
	add(set, []Disk{c.disk()})
	return set
}

// disk returns that of h1, which has the journal.
func (c *cluster) disk() Disk {
	stripes := slices.Clone(c.stripes)
	disk := Disk{ID: diskOf(1), Cluster: c.m.Cluster, read: func(_ context.Context, i int) ([]byte, error) { return stripes[i].read() }}
	for _, s := range stripes {
		disk.Pieces = append(disk.Pieces, s.piece())
	}
	return disk
}

// serve lets the shard serve with the present rows.
func (h *history) serve() { h.c.serve(h.shard, h.sortedRows()) }

func (c *cluster) serve(shard ashlar.ShardID, rows []meta.Row) {
	c.stores[shard] = metatest.NewModel()
	for i, r := range rows {
		txn := &meta.Txn{ID: ashlar.RequestID{0: 1}, Puts: []meta.Put{{Key: r.Key, Value: r.Value}}}
		binary.BigEndian.PutUint64(txn.ID[8:], uint64(i))
		if err := c.stores[shard].Commit(context.Background(), shard, txn); err != nil {
			c.Error(err)
		}
	}
}

// The ids of replicas that the map does not name: it has replaced the first, and forgotten the second.
const replacedID, forgottenID ashlar.ReplicaID = 15, 20

// replicaOn leaves the present rows in the replica that the map has on a host.
func (h *history) replicaOn(host ashlar.HostID) *heldReplica {
	return h.unlistedOn(host, listedReplica(h.shard, host).ID)
}

func (h *history) unlistedOn(host ashlar.HostID, id ashlar.ReplicaID) *heldReplica {
	v := &heldReplica{Replica: topology.Replica{ID: id, Host: host}, shard: h.shard, last: h.index, applied: h.sortedRows(), logged: h.sortedRows(),
		ReplicaPosition: wire.ReplicaPosition{Applied: h.mark(), Reach: h.index, Lineage: slices.Clone(h.lineage)}}
	h.c.replicas = append(h.c.replicas, v)
	return v
}

// log gives a replica the later entries of a history, which it has not applied.
func (v *heldReplica) log(h *history) {
	v.logged, v.last, v.Reach, v.Pending = h.sortedRows(), h.index, h.index, h.index
}

func (c *cluster) namesOf(rows rowSource) string {
	var names []string
	must(c.T, rows(func(r meta.Row) error {
		names = append(names, c.names[string(r.Key)])
		return nil
	}))
	return strings.Join(names, " ")
}
