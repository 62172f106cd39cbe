package clustertest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	placeclient "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
	"ashlar/tools/dev"
)

// Inspector looks behind the gateway: which disk holds which piece.
type Inspector struct {
	Place    *placeclient.Client
	Registry *client.Hosts
	Meta     *client.Meta
}

func NewInspector(t testing.TB, place *placeclient.Client) *Inspector {
	registry := client.NewHosts(place.Map)
	t.Cleanup(registry.Close)
	return &Inspector{place, registry, client.NewMeta(place.Map, registry.Shards)}
}

// Inspect looks into a cluster of this process.
func Inspect(c *dev.Cluster) *Inspector {
	return &Inspector{c.Placement(), c.Registry(), client.NewMeta(c.Placement().Map, c.Registry().Shards)}
}

// CurrentMap returns the cluster map, or an error while the watch is behind the placement leader.
func (in *Inspector) CurrentMap(ctx context.Context) (*topology.Map, error) {
	moves, err := in.Place.Moves(ctx)
	if err != nil {
		return nil, err
	}
	m := in.Place.Map()
	if m.Epoch < moves.Epoch {
		return nil, fmt.Errorf("the watch has epoch %d, the leader %d", m.Epoch, moves.Epoch)
	}
	return m, nil
}

// StripeAt is one stripe of an object and where its pieces are.
type StripeAt struct {
	ashlar.Stripe
	Group ashlar.GroupID
	Disks []string // by piece
	Has   []string // by piece: yes, no, or why it is not known
}

func (s StripeAt) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "stripe %v at %d, %d bytes, %v, group %d:", s.ID, s.Offset, s.Bytes, s.Code, s.Group)
	for i := range s.Disks {
		fmt.Fprintf(&b, " %s=%s", s.Disks[i], s.Has[i])
	}
	return b.String()
}

// Locate finds the stripes of the current version of a key and asks every disk
// for its piece. It returns an error of kind NotFound if there is no object.
func (in *Inspector) Locate(ctx context.Context, key string) ([]StripeAt, error) {
	bucket, extents, err := in.Extents(ctx, key)
	if err != nil {
		return nil, err
	}
	var all []StripeAt
	for _, e := range extents {
		for s := range e.Stripes(bucket, key, 0, e.Bytes) {
			all = append(all, in.Ask(ctx, s))
		}
	}
	return all, nil
}

func (in *Inspector) Extents(ctx context.Context, key string) (ashlar.BucketID, []ashlar.Extent, error) {
	var id ashlar.BucketID
	dir, err := in.Meta.Get(ctx, 0, row.BucketKey(BucketName))
	if err != nil {
		return id, nil, err
	}
	var b row.Bucket
	if err := row.Decode(dir.Key, dir.Value, &b); err != nil {
		return id, nil, err
	}
	copy(id[:], b.Id)
	layout, err := row.PartitioningOf(&b)
	if err != nil {
		return id, nil, err
	}
	slot, shard := layout.Slot(layout.Of(key))
	r, err := in.Meta.Get(ctx, shard, slot.Object(key))
	if err != nil {
		return id, nil, err
	}
	var o row.Object
	if err := row.Decode(r.Key, r.Value, &o); err != nil {
		return id, nil, err
	}
	columns := o.Extents
	if len(o.Manifest) > 0 {
		var m row.Manifest
		var mr meta.Row
		if mr, err = in.Meta.Get(ctx, shard, slot.Manifest(o.Manifest)); err != nil {
			return id, nil, err
		}
		if err := row.Decode(mr.Key, mr.Value, &m); err != nil {
			return id, nil, err
		}
		columns = m.Extents
	}
	extents, err := columns.List()
	return id, extents, err
}

func (in *Inspector) Ask(ctx context.Context, s ashlar.Stripe) StripeAt {
	m := in.Place.Map()
	id, g := m.Group(s.ID)
	at := StripeAt{Stripe: s, Group: id}
	for i := range s.Code.Pieces() {
		disk := m.Disks[g.Disks[i]]
		at.Disks = append(at.Disks, disk.Name)
		at.Has = append(at.Has, in.AskDisk(ctx, disk.Host, disk.ID, wire.PieceID{Stripe: s.ID, Index: uint8(i)}))
	}
	return at
}

func (in *Inspector) AskDisk(ctx context.Context, host ashlar.HostID, disk ashlar.DiskID, id wire.PieceID) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	h, err := in.Registry.Pieces(host)
	if err != nil {
		return err.Error()
	}
	has, err := h.HasPieces(ctx, disk, []wire.PieceID{id})
	if err != nil {
		return err.Error()
	}
	if has[0] {
		return "yes"
	}
	return "no"
}

// SeatsOf counts the positions in placement groups of the disk that serves under a name.
func (in *Inspector) SeatsOf(name string) (n int) {
	m := in.Place.Map()
	for _, g := range m.Groups {
		for _, d := range g.Disks {
			if m.Live(d) && m.Disks[d].Name == name {
				n++
			}
		}
	}
	return n
}

// DisksOf names the disks of the first stripe of an object.
func (in *Inspector) DisksOf(t *testing.T, key string) []string {
	stripes, err := in.Locate(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return stripes[0].Disks
}

// Whole reports the first piece that is not at its position.
func (in *Inspector) Whole(ctx context.Context, objects []Object) error {
	for _, o := range objects {
		stripes, err := in.Locate(ctx, o.Key)
		if err != nil {
			return err
		}
		for _, s := range stripes {
			for _, has := range s.Has {
				if has != "yes" {
					return errors.New(s.String())
				}
			}
		}
	}
	return nil
}
