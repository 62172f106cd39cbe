package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/store/row"
)

// An older gateway knows no tenants, so it rejects their keys. But it would serve their public
// buckets, whatever their suspension and quota. So a tenant's bucket stores a policy that all older
// releases read as a denial of everything, and has its real one under another name.
const (
	policySetting       = "policy"
	tenantPolicySetting = "tenant-policy"
	closedToOlder       = "This bucket belongs to an account that needs a newer gateway."
)

// storedName returns the name under which a bucket stores a setting.
func storedName(settings []*row.Setting, name string) string {
	if name == policySetting && slices.ContainsFunc(settings, func(m *row.Setting) bool { return m.Name == name && string(m.Value) == closedToOlder }) {
		return tenantPolicySetting
	}
	return name
}

func initialSettings(owner string, given map[string][]byte) (list []*row.Setting) {
	all := map[string][]byte{}
	if maps.Copy(all, given); account.IDOf(owner) != "" {
		if all[policySetting] = []byte(closedToOlder); given[policySetting] != nil {
			all[tenantPolicySetting] = given[policySetting]
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, &row.Setting{Name: name, Value: all[name]})
	}
	return list
}

var errOwnerDeleted = ashlar.E("store", "", ashlar.Denied, errors.New("the account was deleted"))

// requireOwner makes the creation of a bucket fail if its owner is a tenant that was deleted.
func requireOwner(txn *meta.Txn, owner string) {
	if id := account.IDOf(owner); id != "" {
		txn.Conds = append(txn.Conds, meta.Cond{Key: row.CreationsKey(id), Kind: meta.CondExists})
		txn.Adds = append(txn.Adds, meta.Add{Key: row.CreationsKey(id), Delta: 1})
	}
}

// Meter follows the sizes of buckets, and enforces the quotas of accounts.
type Meter interface {
	// Reserve may reject a write that adds bytes. Otherwise Changed must follow.
	Reserve(ctx context.Context, owner string, bytes int64) error
	// Changed releases a reservation. The bucket may have changed, by about added bytes.
	Changed(owner, bucket string, reserved, added int64)
}

// SetMeter must be called before the Store is used.
func (s *Store) SetMeter(m Meter) { s.meter = m }

// commitMetered is commitKey for a transaction that may change the bucket's size.
func (s *Store) commitMetered(ctx context.Context, b *bucket, sl slot, key string, txn *meta.Txn) error {
	g := growthOf(txn)
	if s.meter == nil || g == (growth{}) {
		return s.commitKey(ctx, sl, key, txn)
	}
	reserved := max(g.bytes, 0)
	if reserved > 0 {
		if err := s.meter.Reserve(ctx, b.Owner, reserved); err != nil {
			return s.unlessReplacing(ctx, sl, key, txn, err)
		}
	}
	err := s.commitKey(ctx, sl, key, txn)
	if _, _, rejected := conditionAt(err); rejected {
		g.bytes = 0
	}
	s.meter.Changed(b.Owner, b.Name, reserved, g.bytes)
	return err
}

// unlessReplacing returns errMoved if the transaction has wrongly guessed that its key is new.
func (s *Store) unlessReplacing(ctx context.Context, sl slot, key string, txn *meta.Txn, rejection error) error {
	object := sl.Object(key)
	if slices.ContainsFunc(txn.Conds, func(c meta.Cond) bool { return c.Kind == meta.CondAbsent && slices.Equal(c.Key, object) }) {
		if r, err := s.getIn(ctx, sl, object); r != nil || err != nil {
			return cmp.Or(err, errMoved)
		}
	}
	return rejection
}

// shrank tells the meter that parts may have been dropped.
func (s *Store) shrank(b *bucket) {
	if s.meter != nil {
		s.meter.Changed(b.Owner, b.Name, 0, -1)
	}
}

// SizeOf returns what a quota counts of a bucket, or zeros if the owner has none of this name.
func (s *Store) SizeOf(ctx context.Context, owner, name string) (bytes, objects int64, err error) {
	b, err := s.directory(ctx, name)
	if err != nil || !b.exists() || b.Owner != owner {
		return 0, 0, fail("usage", name, err)
	}
	u, err := s.usage(ctx, b)
	return u.Bytes + u.OtherBytes + u.PartBytes, u.Objects + u.Others, fail("usage", name, err)
}
