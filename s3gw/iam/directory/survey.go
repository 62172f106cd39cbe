package directory

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/store/row"
)

// Survey reads all identities, and returns the formats that an older release would misread.
func (d *Directory) Survey(ctx context.Context) (formats topology.StoredFormats, err error) {
	err = d.pages(ctx, []byte{row.KindIdentity}, nil, func(r *meta.Row) (bool, error) {
		formats |= formatsOf(r.Key, r.Value)
		return true, nil
	})
	return d.recordable(formats), err
}

// recordable leaves out rate limits until the cluster is upgraded, when a survey finds them. A standby can
// receive them before that, and must not lose its older gateways.
func (d *Directory) recordable(formats topology.StoredFormats) topology.StoredFormats {
	if d.maps != nil && !d.maps().Supports(topology.Level7) {
		return formats &^ topology.StoresRateLimits
	}
	return formats
}

// record must succeed before these rows are written.
func (d *Directory) record(ctx context.Context, puts []meta.Put) error {
	var formats topology.StoredFormats
	for _, put := range puts {
		formats |= formatsOf(put.Key, put.Value)
	}
	if formats = d.recordable(formats); formats == 0 || d.recordFormats == nil {
		return nil
	}
	return d.recordFormats(ctx, formats)
}

// formatsOf returns what an older release would misread in a row. One that cannot be decoded
// is of no use to any release.
func formatsOf(key, value []byte) (formats topology.StoredFormats) {
	if len(key) < 2 || key[0] != row.KindIdentity {
		return 0
	}
	var documents []string
	switch key[1] {
	case tenantRow("")[1]:
		return topology.StoresAccounts
	case sortRateLimits:
		return topology.StoresRateLimits
	case sortFallback:
		return topology.StoresFallbackKeys
	case byte(User), byte(Group), byte(Role):
		var p Principal
		if proto.Unmarshal(value, &p) == nil && p.External != nil {
			formats = topology.StoresSignOnUsers
		}
		for _, inline := range p.Inline {
			documents = append(documents, inline.Text)
		}
	case sortPolicy:
		if p := new(Policy); proto.Unmarshal(value, p) == nil {
			for _, version := range p.Versions {
				documents = append(documents, version.Text)
			}
		}
	case sortKey:
		if k := new(AccessKey); proto.Unmarshal(value, k) == nil {
			documents = []string{k.Scope}
		}
	}
	if slices.ContainsFunc(documents, func(text string) bool { return policy.HasMinIOVersion([]byte(text)) }) {
		formats |= topology.StoresMinIOPolicies
	}
	return formats
}
