package directory

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/dirindex"
	"ashlar/s3gw/store/row"
)

// newMemberIndex returns the index of users by the names of their groups.
func (d *Directory) newMemberIndex() *dirindex.Index {
	rows := &job.Runner{
		Now: d.clock,
		Map: func() *topology.Map {
			if d.maps == nil {
				return nil
			}
			return d.maps()
		},
		Get: func(ctx context.Context, _ ashlar.ShardID, key []byte) (*meta.Row, error) { return d.row(ctx, key) },
		Scan: func(ctx context.Context, _ ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
			return d.scan(ctx, req)
		},
		Commit: func(ctx context.Context, _ ashlar.ShardID, txn *meta.Txn) error {
			ctx, cancel := context.WithTimeout(ctx, commitTimeout)
			defer cancel()
			return d.commit(ctx, unaudited, txn)
		},
	}
	return &dirindex.Index{Runner: rows, Name: "member", Prefix: []byte{row.KindIdentity, byte(User)}, Terms: func(r *meta.Row) ([]string, error) {
		var p Principal
		err := decode(r, &p)
		return p.Groups, err
	}}
}

// row returns nil if there is none.
func (d *Directory) row(ctx context.Context, key []byte) (*meta.Row, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	switch r, err := d.meta.Get(ctx, shard, key); {
	case ashlar.Is(err, ashlar.NotFound):
		return nil, nil
	case err != nil:
		return nil, err
	default:
		return &r, nil
	}
}

// IndexBuilder returns the job that completes the index of group members.
func (d *Directory) IndexBuilder(r *job.Runner) *job.Worker { return d.members.Builder(r) }

// Members returns at most limit users of a group, as List does.
func (d *Directory) Members(ctx context.Context, a *iam.Account, group, marker string, limit int) (list []*Principal, next string, err error) {
	start, end := append(keyOf(a, byte(User), marker), 0), row.Successor(under(a, byte(User)))
	err = d.members.Search(ctx, group, start, end, limit+1, func(r *meta.Row) (bool, error) {
		p := &Principal{}
		if err := decode(r, p); err != nil || !slices.Contains(p.Groups, group) {
			return false, err
		}
		list = append(list, p)
		return true, nil
	})
	if len(list) > limit {
		list, next = list[:limit], list[limit-1].Name
	}
	return list, next, err
}
