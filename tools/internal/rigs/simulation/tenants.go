package simulation

// Accounts with their buckets and group members, and the indexes that list those. No name is used
// twice, so everything is created once and removed at most once. Objects are empty: they are only rows.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/audit/audittest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
)

// Administered is the property of accounts and the audit log.
const Administered Property = "(j) accounts and the audit log keep what was acknowledged"

const (
	// tenantsEvery is how many seeds have one with tenants.
	tenantsEvery = 8
	groupName    = "staff"
	tenantsKey   = "empty"
)

var errOwnsBuckets = errors.New("the account still owns buckets")

func addTenants(s *Scenario) {
	if r := rand.New(rand.NewPCG(s.Seed, 12)); r.IntN(tenantsEvery) == 0 {
		s.Shape.Tenants, s.Shape.AuditDays = true, oneOf(r, 0, 1, 365, 365)
		s.Shape.Gateways = max(s.Shape.Gateways, 2) // one caches what the other changes
	}
}

// administration is the model of the accounts and the audit log. world.mu guards it.
type administration struct {
	gateways []*adminGateway
	stopJobs context.CancelFunc
	jobs     sync.WaitGroup

	names   int
	tenants []*tenant
	changes []*change
	// head is the last record that a reader has seen.
	head uint64
	// rewound: a recovery may have undone transactions.
	rewound bool
}

type adminGateway struct {
	*gateway
	users *directory.Directory
	log   *audittest.Log
}

// change is a request of an administrator.
type change struct {
	action, name string
	// request is the id in its record, which follows the record after. Objects have none.
	request         string
	after           uint64
	sent, responded time.Time
	// sure: it was acknowledged, and no recovery can have undone it.
	sure bool
}

func (c *change) certain() bool { return c != nil && c.sure }

// entity is an account, a bucket, or a user's membership of the group.
type entity struct {
	name           string
	made, unmade   *change
	object         *change // in a bucket
	removalPending bool
}

func (e *entity) exists() bool { return e.made.certain() && (e.unmade == nil || e.object.certain()) }
func (e *entity) gone() bool   { return e.unmade.certain() }

type tenant struct {
	entity
	account          *iam.Account
	buckets, members []*entity
}

// mayForget is called as world.mayForget is.
func (a *administration) mayForget(since time.Time) {
	if a == nil {
		return
	}
	lossy := since.Before(time.Now())
	a.rewound = a.rewound || lossy
	for _, c := range a.changes {
		// The quorum drops a command's record once it was collected, which may be long after the response.
		c.sure = c.sure && !c.responded.After(since) && !(lossy && c.action == commandAction)
	}
}

// startAdministration runs the audit job and the index builds on each gateway.
func (w *world) startAdministration() {
	if !w.shape.Tenants {
		return
	}
	ctx, cancel := context.WithCancel(ashlar.WithPacer(w.ctx, w.gatewayPacer))
	a, archive := &administration{stopJobs: cancel}, &auditBucket{w: w}
	configured, err := iam.NewStatic(iam.KeyConfig{}, nil) // without a root secret, no time goes into deriving a key from it
	must(err)
	for _, g := range w.gateways {
		log := w.newAuditLog(g.Store, g, archive)
		users := directory.New(g.rows, configured, directory.Options{Maps: g.Jobs().Map, CacheBytes: w.shape.CacheBytes, CacheExpiry: w.shape.CacheExpiry})
		a.gateways = append(a.gateways, &adminGateway{g, users, log})
		a.jobs.Go(func() { log.Run(w.chaining(ctx, archive)) })
		a.jobs.Go(func() { g.IndexBuilder().Run(ctx) })
		a.jobs.Go(func() { users.IndexBuilder(g.Jobs()).Run(ctx) })
	}
	w.wg.Go(a.jobs.Wait)
	w.change(func() { w.admin = a })
	w.configureAudit()
}

// endAdministration checks again after the days in which records expire and indexes are rebuilt.
func (w *world) endAdministration() {
	if w.admin != nil {
		w.checkTenants()
		w.admin.stopJobs()
		w.admin.jobs.Wait()
	}
}

// administer starts n administrators in the background, at random times within the span.
func (w *world) administer(n int, span time.Duration) {
	for i := 0; i < n && w.admin != nil && !w.recovering; i++ {
		r := w.fork()
		w.clients.Go(func() {
			_ = ashlar.Sleep(w.ctx, time.Duration(r.Int64N(int64(span)+1)))
			w.adminStep(r, oneOf(r, w.admin.gateways...))
		})
	}
}

// adminStep ignores most errors: the model keeps both outcomes.
func (w *world) adminStep(r *rand.Rand, g *adminGateway) {
	w.mu.Lock()
	all := slices.DeleteFunc(slices.Clone(w.admin.tenants), (*tenant).gone)
	w.mu.Unlock()
	if len(all) < 2 {
		if t := w.createTenant(g); t != nil {
			w.createBucket(r, g, t)
			w.addMember(g, t)
		}
		return
	}
	switch t := oneOf(r, all...); r.IntN(10) {
	case 0:
		w.createBucket(r, g, t)
	case 1:
		w.addMember(g, t)
		w.addMember(g, t)
	case 2:
		w.removeOne(r, g, "iam:RemoveUserFromGroup", &t.members, func(ctx context.Context, v auditedViews, name string) error {
			return v.users.Leave(ctx, t.account, name, groupName)
		})
	case 3:
		w.removeOne(r, g, "s3:DeleteBucket", &t.buckets, removeBucket)
		w.deleteTenant(g, t)
	case 4:
		_ = w.audited(g, &change{action: "ashlar:SuspendAccount", name: t.name}, func(ctx context.Context, v auditedViews) error {
			_, err := v.users.SuspendTenant(ctx, t.name, r.IntN(2) == 0)
			return err
		})
	case 5, 6:
		w.raceDeletion(r, g)
	case 7:
		w.recordCommand()
	case 8:
		_ = w.listBuckets(g, t)
		_ = w.listMembers(g, t)
	default:
		_, _ = w.readAudit(g)
	}
}

// raceDeletion deletes a new account while it creates its first bucket.
func (w *world) raceDeletion(r *rand.Rand, g *adminGateway) {
	t := w.createTenant(g)
	if t == nil {
		return
	}
	other, lead := oneOf(r, w.admin.gateways...), time.Duration(r.Int64N(int64(1+8*w.shape.NetDelay)))
	var deleting sync.WaitGroup
	deleting.Go(func() {
		time.Sleep(lead)
		w.deleteTenant(other, t)
	})
	w.createBucket(r, g, t)
	deleting.Wait()
}

// newEntity returns one whose creation is about to be sent. Names sort after the clients' bucket.
func (w *world) newEntity(action string, among *[]*entity) *entity {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.admin.names++
	name := fmt.Sprintf("t%03d", w.admin.names)
	e := &entity{name: name, made: &change{action: action, name: name}}
	if among != nil {
		*among = append(*among, e)
	}
	return e
}

// send enters the outcome of a request in the model.
func (w *world) send(c *change, request func(context.Context) error) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	recoveries := w.model.recoveries
	c.sent, c.after, w.admin.changes = time.Now(), w.admin.head, append(w.admin.changes, c)
	w.mu.Unlock()
	err := request(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	c.responded, c.sure = time.Now(), err == nil && w.model.undisturbed(recoveries)
	w.count(c.action, err)
	if w.trace != nil {
		w.trace.Debug("SIMULATION: response", "action", c.action, "name", c.name, "request", c.request, "error", err)
	}
	return err
}

// auditedViews commit the record of one request with its change, as those of a gateway's handler do.
type auditedViews struct {
	buckets *store.Store
	users   *directory.Directory
}

// audited is send for a request with a record.
func (w *world) audited(g *adminGateway, c *change, request func(context.Context, auditedViews) error) error {
	return w.send(c, func(ctx context.Context) error {
		id := ashlar.NewID().String()
		w.change(func() { c.request = id })
		recorded := audit.NewChange(audit.Record{
			Request: id, Via: g.log.Gateway, Actor: operatorName, Account: iam.RootID, Action: c.action, Resource: c.name,
		})
		views := auditedViews{g.With(store.CallOptions{Audit: recorded}), g.users.Audited(recorded)}
		err, result := request(ctx, views), audit.OK
		if err != nil {
			result = "Failed"
		}
		g.log.Finish(ctx, recorded, result)
		return err
	})
}

// createTenant returns nil if it fails.
func (w *world) createTenant(g *adminGateway) *tenant {
	t := &tenant{entity: *w.newEntity("ashlar:CreateAccount", nil)}
	stored := &directory.Tenant{Name: t.name}
	err := w.audited(g, t.made, func(ctx context.Context, v auditedViews) error {
		_, err := v.users.CreateTenant(ctx, stored)
		return err
	})
	if err != nil {
		return nil
	}
	t.account = stored.Account()
	w.change(func() { w.admin.tenants = append(w.admin.tenants, t) })
	return t
}

func (w *world) createBucket(r *rand.Rand, g *adminGateway, t *tenant) {
	b, owner := w.newEntity("s3:CreateBucket", &t.buckets), t.account.Canonical
	err := w.audited(g, b.made, func(ctx context.Context, v auditedViews) error {
		return v.buckets.CreateBucket(ctx, owner, b.name, "")
	})
	if err != nil || r.IntN(2) == 0 {
		return
	}
	w.change(func() { b.object = &change{action: "PUT of a tenant", name: b.name} })
	_ = w.send(b.object, func(ctx context.Context) error {
		_, err := g.PutObject(ctx, &store.PutRequest{Bucket: b.name, Key: tenantsKey, Owner: owner}, newBody(nil))
		return err
	})
}

// addMember creates the group with its first user. Users who never join make a search use the index.
func (w *world) addMember(g *adminGateway, t *tenant) {
	create := func(sort directory.Sort, name string) error {
		return w.audited(g, &change{action: "creating a " + sort.String(), name: name}, func(ctx context.Context, v auditedViews) error {
			_, err := v.users.Create(ctx, t.account, sort, &directory.Principal{Name: name, Path: "/"})
			return err
		})
	}
	w.mu.Lock()
	first := len(t.members) == 0
	w.mu.Unlock()
	if first && cmp.Or(create(directory.Group, groupName), create(directory.User, "a"), create(directory.User, "b")) != nil {
		return
	}
	if m := w.newEntity("iam:AddUserToGroup", &t.members); create(directory.User, m.name) == nil {
		_ = w.audited(g, m.made, func(ctx context.Context, v auditedViews) error {
			return v.users.Join(ctx, t.account, m.name, groupName)
		})
	}
}

// removeFunc is the request that removes the entity with a name.
type removeFunc func(ctx context.Context, v auditedViews, name string) error

func removeBucket(ctx context.Context, v auditedViews, name string) error {
	return v.buckets.DeleteBucket(ctx, name)
}

// remove sends the removal of something that was created, unless one is in flight or has succeeded.
func (w *world) remove(g *adminGateway, action string, e *entity, request removeFunc) {
	w.mu.Lock()
	earlier := e.unmade
	if !e.made.certain() || e.removalPending || e.gone() {
		w.mu.Unlock()
		return
	}
	e.unmade, e.removalPending = &change{action: action, name: e.name}, true
	w.mu.Unlock()
	err := w.audited(g, e.unmade, func(ctx context.Context, v auditedViews) error { return request(ctx, v, e.name) })
	w.change(func() {
		e.removalPending = false
		if err == errOwnsBuckets {
			e.unmade = earlier
		}
	})
}

func (w *world) removeOne(r *rand.Rand, g *adminGateway, action string, among *[]*entity, request removeFunc) {
	w.mu.Lock()
	all := slices.Clone(*among)
	w.mu.Unlock()
	if len(all) > 0 {
		w.remove(g, action, oneOf(r, all...), request)
	}
}

func (w *world) deleteTenant(g *adminGateway, t *tenant) {
	w.remove(g, "ashlar:DeleteAccount", &t.entity, func(ctx context.Context, v auditedViews, name string) error {
		_, err := v.users.DeleteTenant(ctx, name, func(ctx context.Context, owner string) error {
			owned, _, err := g.ListBuckets(ctx, owner, "", "", 1)
			if len(owned) > 0 {
				return errOwnsBuckets
			}
			return err
		})
		return err
	})
}

// compareListing requires what existed throughout a listing, and nothing that was gone before it.
func (w *world) compareListing(what string, all *[]*entity, exists func(*entity) bool, list func(context.Context) ([]string, error)) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	recoveries := w.model.recoveries
	existed := slices.DeleteFunc(slices.Clone(*all), func(e *entity) bool { return !exists(e) })
	allowed := map[string]bool{}
	for _, e := range *all {
		allowed[e.name] = !e.gone()
	}
	known := len(*all)
	w.mu.Unlock()
	names, err := list(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count(what, err)
	if err != nil || !w.model.undisturbed(recoveries) {
		return err
	}
	for _, e := range (*all)[known:] {
		allowed[e.name] = true
	}
	for _, e := range existed {
		if exists(e) && !slices.Contains(names, e.name) {
			w.failLocked(Administered, "%s returns %v, without %s", what, names, e.name)
		}
	}
	for i, name := range names {
		if !allowed[name] || slices.Contains(names[:i], name) {
			w.failLocked(Administered, "%s returns %v, which must not have %s", what, names, name)
		}
	}
	return nil
}

// listBuckets takes pages of one bucket, for which a search soon turns to the index.
func (w *world) listBuckets(g *adminGateway, t *tenant) error {
	return w.compareListing("ListBuckets", &t.buckets, (*entity).exists, func(ctx context.Context) ([]string, error) { return g.bucketsOf(ctx, t) })
}

func (g *adminGateway) bucketsOf(ctx context.Context, t *tenant) (names []string, err error) {
	for after, more := "", true; more && err == nil; {
		var page []store.Bucket
		page, more, err = g.ListBuckets(ctx, t.account.Canonical, "", after, 1)
		for _, b := range page {
			names, after = append(names, b.Name), b.Name
		}
	}
	return names, err
}

func (w *world) listMembers(g *adminGateway, t *tenant) error {
	exists := func(m *entity) bool { return t.unmade == nil && m.exists() }
	return w.compareListing("iam:GetGroup", &t.members, exists, func(ctx context.Context) (names []string, err error) {
		for marker, more := "", true; more && err == nil; more = marker != "" {
			var page []*directory.Principal
			page, marker, err = g.users.Members(ctx, t.account, groupName, marker, 1)
			for _, user := range page {
				names = append(names, user.Name)
			}
		}
		return names, err
	})
}

// checkTenants compares a healthy cluster without requests with the model.
func (w *world) checkTenants() {
	if w.admin == nil || w.over() {
		return
	}
	g := w.admin.gateways[0]
	for _, t := range w.admin.tenants {
		w.insist(Administered, "checking the account "+t.name, func() error {
			return cmp.Or(w.listBuckets(g, t), w.listMembers(g, t), w.compareTenant(g, t))
		})
	}
	w.insist(Administered, "checking the audit log", func() error { return w.checkAudit(g) })
}

// compareTenant reads each bucket by its name, which needs no index.
func (w *world) compareTenant(g *adminGateway, t *tenant) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	var found []string
	for _, b := range t.buckets {
		_, err := g.HeadBucket(ctx, b.name)
		if err == nil {
			found = append(found, b.name)
		} else if !errors.Is(err, store.ErrNoSuchBucket) {
			return err
		}
		if b.made.certain() && b.object.certain() {
			if _, err := g.HeadObject(ctx, b.name, tenantsKey, ""); err != nil {
				return fmt.Errorf("the object in %s: %w", b.name, err)
			}
		}
	}
	if listed, err := g.bucketsOf(ctx, t); err != nil || !slices.Equal(listed, found) {
		return cmp.Or(err, fmt.Errorf("ListBuckets returns %v, but HeadBucket finds %v", listed, found))
	}
	if !t.made.certain() {
		return nil
	}
	stored, err := g.users.FindTenant(ctx, t.account.ID)
	switch deleted := stored.GetState() >= directory.Tenant_DELETING; {
	case err != nil:
		return err
	case deleted && len(found) > 0:
		return fmt.Errorf("it is deleted, but owns %v", found)
	case deleted && t.exists(), !deleted && t.gone():
		return fmt.Errorf("it is %v", stored.State)
	}
	return nil
}
