package simulation

// One gateway keeps using a bucket or an access key while another removes it.

import (
	"context"
	"math/rand/v2"
	"time"

	"ashlar"
	"ashlar/s3gw/iam/directory"
)

// revokedAfter is from docs/reference/permissions.md: changes apply within two seconds on every gateway.
const revokedAfter = 2 * time.Second

// grant is something that gateways cache.
type grant struct {
	name string
	use  func(context.Context, *adminGateway) error
	// revoke returns its request, or nil if it has sent none.
	revoke func() *change
}

// revocation creates a bucket and an access key, and soon removes them.
func (w *world) revocation(c choice) string {
	if w.admin == nil {
		return ""
	}
	for _, create := range []func(*rand.Rand, *adminGateway, *tenant) *grant{w.grantBucket, w.grantKey} {
		r, all := rand.New(rand.NewPCG(c.Uint64(), 0)), w.admin.gateways
		first := r.IntN(len(all))
		w.clients.Go(func() {
			if t := w.createTenant(all[first]); t != nil {
				w.useUntilRevoked(r, all[(first+1)%len(all)], create(r, all[first], t))
			}
		})
	}
	return "a bucket and an access key"
}

// grantBucket returns nil if it fails, as grantKey does.
func (w *world) grantBucket(_ *rand.Rand, g *adminGateway, t *tenant) *grant {
	b := w.newEntity("s3:CreateBucket", &t.buckets)
	err := w.audited(g, b.made, func(ctx context.Context, v auditedViews) error {
		return v.buckets.CreateBucket(ctx, t.account.Canonical, b.name, "")
	})
	if err != nil {
		return nil
	}
	use := func(ctx context.Context, at *adminGateway) error {
		_, err := at.Access(ctx, b.name)
		return err
	}
	return &grant{"the bucket " + b.name, use, func() *change {
		w.remove(g, "s3:DeleteBucket", b, removeBucket)
		w.mu.Lock()
		defer w.mu.Unlock()
		return b.unmade
	}}
}

func (w *world) grantKey(r *rand.Rand, g *adminGateway, t *tenant) *grant {
	const user = "holder"
	var id string
	err := w.audited(g, &change{action: "iam:CreateUser", name: user}, func(ctx context.Context, v auditedViews) error {
		_, err := v.users.Create(ctx, t.account, directory.User, &directory.Principal{Name: user, Path: "/"})
		return err
	})
	if err != nil {
		return nil
	}
	err = w.audited(g, &change{action: "iam:CreateAccessKey", name: user}, func(ctx context.Context, v auditedViews) (err error) {
		id, _, _, err = v.users.CreateKey(ctx, t.account, user)
		return err
	})
	if err != nil {
		return nil
	}
	use := func(ctx context.Context, at *adminGateway) error {
		_, err := at.users.Lookup(ctx, id, "")
		return err
	}
	return &grant{"an access key of " + t.name, use, func() *change {
		c := &change{action: "revocation of an access key", name: user}
		_ = w.audited(g, c, func(ctx context.Context, v auditedViews) error { // c has the outcome
			if r.IntN(3) == 0 {
				return v.users.SetKey(ctx, t.account, user, id, false)
			}
			return v.users.DeleteKey(ctx, t.account, user, id)
		})
		return c
	}}
}

// useUntilRevoked uses a grant before, during and after its removal.
func (w *world) useUntilRevoked(r *rand.Rand, at *adminGateway, g *grant) {
	if g == nil {
		return
	}
	var removal *change // world.mu guards it
	lead := revokedAfter + time.Duration(r.Int64N(int64(revokedAfter)))
	w.clients.Go(func() {
		_ = ashlar.Sleep(w.ctx, lead)
		sent := g.revoke()
		w.change(func() { removal = sent })
	})
	for end := time.Now().Add(lead + 3*revokedAfter); time.Now().Before(end) && ashlar.Sleep(w.ctx, revokedAfter/4) == nil; {
		ctx, cancel := w.requestContext()
		asked := time.Now()
		err := w.watch(g.use(ctx, at))
		cancel()
		w.mu.Lock()
		switch {
		case err != nil || !removal.certain() || asked.Before(removal.responded):
		case asked.Sub(removal.responded) > revokedAfter:
			w.failLocked(Administered, "%s still serves %s %v after its removal", at.node.name, g.name, asked.Sub(removal.responded))
		default:
			w.count(pathCacheServes, nil)
		}
		w.mu.Unlock()
	}
}
