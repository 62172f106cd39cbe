package directory

import (
	"context"
	"testing"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
)

const (
	trustAll      = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`
	denyAll       = `{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}`
	chainProvider = "idp.example"
)

// chain leads from ann's key, or from a provider, through a role of another account to a role at home.
type chain struct {
	*world
	t                     *testing.T
	lab                   *Tenant
	key                   string
	fromKey, fromProvider session.Credentials
}

func newChain(t *testing.T) *chain {
	c := &chain{world: newWorld(t), t: t}
	c.lab = c.tenant(t)
	c.key, _ = c.user(t, "ann")
	c.create(c.home, Group, "staff")
	must(t, c.one.Join(t.Context(), c.home, "ann", "staff"))
	roles := []session.Role{{Account: c.lab.Account().ID, Name: "first", ID: c.create(c.lab.Account(), Role, "first")}}
	last := session.Claims{Sort: session.OfRole, Name: "last", ID: c.create(c.home, Role, "last"), Session: "s"}

	last.Origin = &session.Origin{Key: &session.Key{ID: c.key}, Roles: roles}
	c.fromKey = c.mintFor(t, last)
	last.Origin = &session.Origin{Provider: &session.Provider{Account: c.home.ID, URL: chainProvider, CreatedNs: c.register()}, Roles: roles}
	c.fromProvider = c.mintFor(t, last)
	return c
}

// create returns the id of a new principal.
func (c *chain) create(a *iam.Account, sort Sort, name string) string {
	p := &Principal{Name: name, Path: "/"}
	if sort == Role {
		p.Trust, p.SessionSecondsMax = trustAll, 3600
	}
	p, err := c.one.Create(c.t.Context(), a, sort, p)
	must(c.t, err)
	return p.Id
}

// register returns the time at which it has created the provider.
func (c *chain) register() int64 {
	c.pass(1)
	must(c.t, c.one.PutProvider(c.t.Context(), c.home, chainProvider, false, func(*Provider) error { return nil }))
	p, err := c.one.Provider(c.t.Context(), c.home, chainProvider)
	must(c.t, err)
	return p.CreatedNs
}

func (c *chain) replaceRole(ctx context.Context, a *iam.Account, name string) error {
	defer c.create(a, Role, name)
	return c.one.Delete(ctx, a, Role, name)
}

// effect is what a change does to a session. Of two, the greater counts.
type effect int

const (
	stays effect = iota
	pauses
	ends
)

// Each link of a chain is checked, whatever has happened to another. A link that is created again under
// its name is another one.
func TestASessionDependsOnEveryLinkOfItsChain(t *testing.T) {
	ctx := t.Context()
	changes := []struct {
		name              string
		ofKey, ofProvider effect
		apply             func(*chain) error
	}{
		{"nothing", stays, stays, func(*chain) error { return nil }},
		{"the user is disabled", pauses, stays, func(c *chain) error { return c.one.PutInline(ctx, c.home, User, "ann", DisabledPolicy, denyAll) }},
		{"the group is disabled", pauses, stays, func(c *chain) error { return c.one.PutInline(ctx, c.home, Group, "staff", DisabledPolicy, denyAll) }},
		{"the key is inactive", ends, stays, func(c *chain) error { return c.one.SetKey(ctx, c.home, "ann", c.key, false) }},
		{"the key was inactive", ends, stays, func(c *chain) error {
			must(t, c.one.SetKey(ctx, c.home, "ann", c.key, false))
			return c.one.SetKey(ctx, c.home, "ann", c.key, true)
		}},
		{"the key is deleted", ends, stays, func(c *chain) error { return c.one.DeleteKey(ctx, c.home, "ann", c.key) }},
		{"the provider is replaced", stays, ends, func(c *chain) error {
			defer c.register()
			return c.one.DeleteProvider(ctx, c.home, chainProvider)
		}},
		{"the provider is deleted", stays, ends, func(c *chain) error { return c.one.DeleteProvider(ctx, c.home, chainProvider) }},
		{"the first role is replaced", ends, ends, func(c *chain) error { return c.replaceRole(ctx, c.lab.Account(), "first") }},
		{"the last role is replaced", ends, ends, func(c *chain) error { return c.replaceRole(ctx, c.home, "last") }},
		{"the account is suspended", pauses, pauses, func(c *chain) error {
			_, err := c.one.SuspendTenant(ctx, c.lab.Name, true)
			return err
		}},
		{"the account is deleted", ends, ends, func(c *chain) error {
			_, err := c.one.DeleteTenant(ctx, c.lab.Name, func(context.Context, string) error { return nil })
			return err
		}},
	}
	for i, first := range changes {
		for _, second := range changes[i+1:] {
			c := newChain(t)
			expect := func(when string, cred session.Credentials, want effect) {
				_, err := c.two.Lookup(ctx, cred.AccessKey, cred.Token)
				if got := c.two.Examine(ctx, cred.AccessKey, cred.Token); (err == nil) != (want == stays) || got.Paused != (want == pauses) {
					t.Errorf("%s, %s and %s: %v, %+v", when, first.name, second.name, err, got)
				}
			}
			expect("from the key, before", c.fromKey, stays)
			expect("from the provider, before", c.fromProvider, stays)
			must(t, first.apply(c))
			must(t, second.apply(c))
			c.pass(CacheFor)
			expect("from the key", c.fromKey, max(first.ofKey, second.ofKey))
			expect("from the provider", c.fromProvider, max(first.ofProvider, second.ofProvider))
		}
	}
}
