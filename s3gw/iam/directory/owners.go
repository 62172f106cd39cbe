package directory

// A recovery can keep the deletion of an account, which is a revocation, and lose the earlier deletion of its
// buckets. Nobody could use or delete those.

import (
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// ReviveOwners brings back, as suspended, each deleted account that owns a bucket, and describes that to report.
// Its keys and users stay deleted. It can be repeated, and may run beside gateways.
func ReviveOwners(ctx context.Context, rows meta.Store, report func(string)) error {
	c := &carrying{d: New(rows, nil, Options{}).ForRemoval(), report: report}
	deleted := map[string]bool{}
	err := c.d.pages(ctx, tenantRow(""), nil, func(r *meta.Row) (bool, error) {
		t := &Tenant{}
		if decode(r, t) == nil && t.State >= Tenant_DELETING {
			deleted[t.Id] = true
		}
		return true, nil
	})
	if err != nil || len(deleted) == 0 {
		return err
	}
	// The buckets are read second, so that an account which is deleted meanwhile stays so.
	return store.New(rows, nil, nil, store.Options{}).EachIntactBucket(ctx, func(b *store.Access) error {
		id := account.IDOf(b.Owner)
		if !deleted[id] {
			return nil
		}
		delete(deleted, id)
		switch err := c.finishPurge(ctx, id); {
		case ashlar.Is(err, ashlar.Corrupt):
			report(fmt.Sprintf("The account %s stays deleted although its bucket %s is back, because its users cannot all be removed: %v.", id, b.Name, err))
			return nil
		case err != nil:
			return err
		}
		return c.commit(ctx, func(ch *change) (string, error) { return ch.revive(id, b.Name) })
	})
}

var errNotDeleting = errors.New("the account is not being deleted")

// finishPurge removes the identities that an interrupted deletion has left. They would work again after a resume.
func (c *carrying) finishPurge(ctx context.Context, id string) error {
	err := c.d.purgeAll(ctx, unaudited, (&Tenant{Id: id}).Account(), func(ch *change) error {
		ch.local = true // as in commit
		t := &Tenant{}
		if _, err := ch.read(tenantRow(id), t); err != nil || t.State == Tenant_DELETING {
			return err
		}
		return errNotDeleting
	})
	if errors.Is(err, errNotDeleting) {
		return nil
	}
	return err
}

func (ch *change) revive(id, bucket string) (done string, err error) {
	t, named := &Tenant{}, &Tenant{}
	if there, err := ch.read(tenantRow(id), t); err != nil || !there || t.State < Tenant_DELETING {
		return "", err
	}
	taken, err := ch.read(tenantNameRow(t.Name), named)
	if err != nil {
		return "", err
	}
	if taken && named.Id != id {
		t.Name = "recovered-" + id
	}
	t.State = Tenant_SUSPENDED
	ch.count(row.CreationsKey(id), 1)
	done = fmt.Sprintf("The deleted account %s is back, suspended and without keys, because its bucket %s is back.", t.Name, bucket)
	return done, errors.Join(ch.put(tenantRow(id), t), ch.put(tenantNameRow(t.Name), &Tenant{Format: format, Id: id}))
}
