package directory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/internal/metadata/dircache"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/sigv4"
)

const (
	// CacheFor is how old what Lookup answers may be.
	CacheFor = 2 * time.Second
	// keepFor is less, so that a stream that is checked periodically also ends within CacheFor.
	keepFor = CacheFor - 250*time.Millisecond
	// cacheMax bounds what is remembered, loadsMax how many keys are read at a time:
	// nobody needs credentials to make us look for a key.
	cacheMax  = 8192
	loadsMax  = 64
	textsMax  = 4096
	tokenPart = "\x00"
)

// Lookup implements sigv4.Credentials: the holder is an *iam.Identity.
func (d *Directory) Lookup(ctx context.Context, accessKey, token string) (sigv4.Credential, error) {
	cred, err := d.lookup(ctx, accessKey, token)
	if r, ok := errors.AsType[*rejection](err); ok {
		err = r.public
	}
	return cred, err
}

// Examine implements iam.Examiner.
func (d *Directory) Examine(ctx context.Context, accessKey, token string) iam.Standing {
	if !strings.HasPrefix(accessKey, session.Prefix) {
		token = "" // a stray token does not make a key unknown
	}
	cred, err := d.lookup(ctx, accessKey, token)
	if r, ok := errors.AsType[*rejection](err); ok {
		return r.Standing
	}
	if err != nil {
		return iam.Standing{}
	}
	return iam.Standing{Holder: cred.Holder.(*iam.Identity), Secret: cred.Secret}
}

// lookup returns a *rejection for a known credential that does not work.
func (d *Directory) lookup(ctx context.Context, accessKey, token string) (sigv4.Credential, error) {
	cred, err := d.Static.Lookup(ctx, accessKey, token)
	if err != sigv4.ErrUnknownKey {
		return cred, err
	}
	switch {
	case strings.HasPrefix(accessKey, session.Prefix):
		if token == "" || len(token) > session.TokenBytesMax {
			return sigv4.Credential{}, sigv4.ErrInvalidToken
		}
	case !isAccessKey(accessKey):
		return sigv4.Credential{}, sigv4.ErrUnknownKey
	case token != "":
		return sigv4.Credential{}, sigv4.ErrInvalidToken
	default:
		if cred, ok := d.unchanged.Get(ctx, accessKey); ok {
			return cred, nil
		}
	}
	return d.cache.get(ctx, d.clock, accessKey+tokenPart+token, func(ctx context.Context) (sigv4.Credential, time.Time, error) {
		if token != "" {
			return d.loadSession(ctx, accessKey, token)
		}
		cred, err := d.loadAndCacheKey(ctx, accessKey)
		return cred, time.Time{}, err
	})
}

// cache remembers credentials, and which keys there are not, for keepFor.
type cache struct {
	loads chan struct{}
	mu    struct {
		sync.Mutex
		entries map[string]*entry
	}
}

// entry is one answer; it is there when done is closed.
type entry struct {
	done  chan struct{}
	until time.Time // guarded by done
	cred  sigv4.Credential
	err   error

	renewAt time.Time // guarded by done
	renewed atomic.Bool
}

// clear forgets everything, also what is being read now.
func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.mu.entries)
}

// get returns what is remembered under name, or loads it, once for all who ask at the
// same time. An answer that could not be had is not remembered.
func (c *cache) get(ctx context.Context, clock func() time.Time, name string, load func(context.Context) (sigv4.Credential, time.Time, error)) (sigv4.Credential, error) {
	for {
		c.mu.Lock()
		e := c.mu.entries[name]
		mine := e == nil
		if mine {
			e = &entry{done: make(chan struct{})}
			c.insertLocked(name, e, clock())
		}
		c.mu.Unlock()
		if mine {
			return c.load(ctx, clock, name, e, load)
		}
		select {
		case <-e.done:
		case <-ctx.Done():
			return sigv4.Credential{}, ashlar.E("directory: lookup", "", ashlar.Unavailable, ctx.Err())
		}
		now := clock()
		switch {
		case e.err != nil && !definite(e.err):
			return sigv4.Credential{}, e.err
		case now.Before(e.until):
			if e.err == nil && !now.Before(e.renewAt) {
				c.startRenewal(clock, name, e, load)
			}
			return e.cred, e.err
		}
		c.remove(name, e)
	}
}

// startRenewal renews an entry once. It leaves half of the loads to requests that wait, and never queues.
func (c *cache) startRenewal(clock func() time.Time, name string, e *entry, load func(context.Context) (sigv4.Credential, time.Time, error)) {
	if len(c.loads) >= loadsMax/2 || !e.renewed.CompareAndSwap(false, true) {
		return
	}
	select {
	case c.loads <- struct{}{}:
		go c.renew(clock, name, e, load) // ends within readTimeout
	default:
	}
}

// renew replaces an entry before it expires, unless it is forgotten meanwhile.
func (c *cache) renew(clock func() time.Time, name string, old *entry, load func(context.Context) (sigv4.Credential, time.Time, error)) {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	e := &entry{done: make(chan struct{})}
	c.fill(ctx, clock, e, load)
	close(e.done)
	if e.err != nil && !definite(e.err) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.entries[name] == old {
		c.mu.entries[name] = e
	}
}

func (c *cache) load(ctx context.Context, clock func() time.Time, name string, e *entry, load func(context.Context) (sigv4.Credential, time.Time, error)) (sigv4.Credential, error) {
	defer close(e.done)
	// Others wait for this answer: it does not end with the one who asked first.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), readTimeout)
	defer cancel()
	select {
	case c.loads <- struct{}{}:
		c.fill(ctx, clock, e, load)
	case <-ctx.Done():
		e.err = ashlar.E("directory: lookup", "", ashlar.Busy, errors.New("too many keys are being looked for"))
	}
	if e.err != nil && !definite(e.err) {
		c.remove(name, e)
	}
	return e.cred, e.err
}

// fill reads an entry, and frees the slot of c.loads that the caller has taken.
func (c *cache) fill(ctx context.Context, clock func() time.Time, e *entry, load func(context.Context) (sigv4.Credential, time.Time, error)) {
	began := clock()
	e.until = began.Add(keepFor) // from before the reads: what they found is no older
	var expires time.Time        // of a session that is alive
	e.cred, expires, e.err = load(ctx)
	<-c.loads
	e.renewAt = dircache.RenewAt(began, clock(), keepFor)
	if !expires.IsZero() && expires.Before(e.until) {
		e.until = expires
	}
}

// definite reports whether an error is an answer.
func definite(err error) bool {
	return errors.Is(err, sigv4.ErrUnknownKey) || errors.Is(err, sigv4.ErrInvalidToken) || errors.Is(err, sigv4.ErrExpiredToken)
}

func (c *cache) remove(name string, e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.entries[name] == e {
		delete(c.mu.entries, name)
	}
}

// insertLocked makes room by what is over, or by all.
func (c *cache) insertLocked(name string, e *entry, now time.Time) {
	full := len(c.mu.entries) >= cacheMax
	if full {
		for n, old := range c.mu.entries {
			select {
			case <-old.done:
				if !now.Before(old.until) {
					delete(c.mu.entries, n)
				}
			default:
			}
		}
	}
	if c.mu.entries == nil || full && len(c.mu.entries) >= cacheMax*3/4 { // or the next insert would search again
		c.mu.entries = map[string]*entry{}
	}
	c.mu.entries[name] = e
}

// loadKey reads what a permanent key stands for. Every row that the result depends on must be read
// through reader.
func (d *Directory) loadKey(ctx context.Context, reader identityReader, accessKey string) (cred sigv4.Credential, err error) {
	o, err := reader.readOrigin(ctx, accessKey, nil)
	if err != nil {
		return cred, err
	}
	k, r := o.key.row, o.check(d.clock())
	if k == nil {
		return cred, d.rejectMissingKey(ctx, accessKey, r)
	}
	secret, err := d.secretOf(ctx, k, accessKey)
	if r != nil {
		if r.Holder = o.name(); err == nil {
			r.Secret = secret
		}
		return cred, r
	}
	if err != nil {
		return cred, err
	}
	reader.expireAt(k.ExpiresS)
	reader.expireAt(o.external().GetValidUntilS())
	who, err := reader.keyIdentity(ctx, o)
	if err != nil {
		return cred, err
	}
	cred = sigv4.Credential{Secret: secret, Account: o.account.Canonical, Holder: who, Generation: fmt.Sprint(k.CreatedNs, k.Deactivations)}
	if k.ActivatedS != 0 {
		cred.ValidSince = time.Unix(k.ActivatedS, 0)
	}
	return cred, nil
}

// keyIdentity returns whom the key of an origin that is alive acts for.
func (r identityReader) keyIdentity(ctx context.Context, o *origin) (*iam.Identity, error) {
	if o.user == nil {
		return iam.RootOf(o.key.account), nil
	}
	who, err := r.userIdentity(ctx, o.key.account, o.user.row)
	if err != nil {
		return nil, err
	}
	k := o.key.row
	who.KeyImported, who.KeyDeactivations = o.key.life.Imported, o.key.life.Deactivations
	if k.ExpiresS != 0 {
		who.Expires = time.Unix(k.ExpiresS, 0)
	}
	if who.MinIOName != "" {
		who.ServiceAccount = o.key.life.ID != who.MinIOName
	}
	if k.Scope != "" {
		who.Scope = []*policy.Policy{r.texts.parse(k.Scope)}
	}
	return who, nil
}

// userIdentity returns a user with its own policies and those of its groups.
func (r identityReader) userIdentity(ctx context.Context, a *iam.Account, u *Principal) (*iam.Identity, error) {
	who := &iam.Identity{Kind: iam.User, Account: a, ARN: iam.ARN(a, "user", u.Path, u.Name), Name: u.Name, ID: u.Id,
		MinIOName: MinIOName(u.Path, u.Name), External: u.External != nil}
	for _, name := range u.External.GetFormerNames() {
		who.FormerARNs = append(who.FormerARNs, iam.ARN(a, "user", u.Path, name))
	}
	if err := r.empower(ctx, a, u, who); err != nil {
		return nil, err
	}
	for _, name := range u.Groups {
		g := &Principal{}
		if _, err := r.get(ctx, keyOf(a, byte(Group), name), g); err != nil {
			return nil, err
		}
		list, err := r.policiesOf(ctx, a, g)
		if err != nil {
			return nil, err
		}
		who.Policies = append(who.Policies, list...)
	}
	return who, nil
}

// loadSession opens a token and reads what it stands for now.
func (d *Directory) loadSession(ctx context.Context, accessKey, token string) (cred sigv4.Credential, expires time.Time, err error) {
	secret, err := d.sessionSecret(ctx, false)
	if err == session.ErrInvalid {
		err = sigv4.ErrInvalidToken
	}
	if err != nil {
		return cred, expires, err
	}
	claims, keys, err := session.Open(secret, accessKey, token)
	if err != nil {
		return cred, expires, sigv4.ErrInvalidToken
	}
	reader := d.untrackedReader()
	o, err := reader.readOrigin(ctx, accessKey, &claims)
	if err != nil {
		return cred, expires, err
	}
	if r := o.check(d.clock()); r != nil {
		r.Holder, r.Secret = o.name(), keys.SecretKey
		return cred, expires, r
	}
	who, err := reader.claimed(ctx, o)
	if err != nil {
		return cred, expires, err
	}
	expires = time.Unix(claims.Expires, 0)
	who.Issued, who.Expires, who.Provider, who.Claims = time.Unix(claims.Issued, 0), expires, claims.Provider, claims.TokenClaims
	who.Origin = o.ofSession()
	return sigv4.Credential{Secret: keys.SecretKey, Account: o.account.Canonical, Holder: who}, expires, nil
}

// claimed returns whom a session that is alive acts for, as that one is now.
func (r identityReader) claimed(ctx context.Context, o *origin) (who *iam.Identity, err error) {
	a, claims := o.account, o.claims
	switch claims.Sort {
	case session.OfRole:
		p := o.roles[len(o.roles)-1]
		who = &iam.Identity{Kind: iam.Session, Account: a, ARN: SessionARN(a, p.Name, claims.Session), Role: iam.ARN(a, "role", p.Path, p.Name), ID: p.Id + ":" + claims.Session}
		who.HolderID = o.holderID()
		for _, role := range o.roles {
			who.RoleIDs = append(slices.DeleteFunc(who.RoleIDs, func(id string) bool { return id == role.Id }), role.Id) // a chain can repeat one
		}
		err = r.empower(ctx, a, p, who)
	case session.OfExternal:
		if who, err = r.userIdentity(ctx, a, o.user.row); err == nil && !claims.Scoped {
			who.Policies = append(who.Policies, r.texts.parse(ownKeys))
		}
	default:
		// Such a session is as good as the key that it was made with, and not better.
		if who, err = r.keyIdentity(ctx, o); err == nil {
			who.Plain = true
		}
	}
	if err == nil && claims.Scoped {
		who.Scope, err = r.documents(ctx, a, claims.Scope, claims.Attached)
	}
	return who, err
}

// SessionARN names a session of a role.
func SessionARN(a *iam.Account, role, name string) string {
	return "arn:aws:sts::" + a.ID + ":assumed-role/" + role + "/" + name
}

// empower gives an identity its principal's own policies and its boundary.
func (r identityReader) empower(ctx context.Context, a *iam.Account, p *Principal, who *iam.Identity) (err error) {
	if who.Policies, err = r.policiesOf(ctx, a, p); err != nil || p.Boundary == "" {
		return err
	}
	bound, err := r.documents(ctx, a, nil, []string{p.Boundary})
	if err == nil {
		who.Boundary = bound[0]
	}
	return err
}

func (r identityReader) policiesOf(ctx context.Context, a *iam.Account, p *Principal) ([]*policy.Policy, error) {
	var inline []string
	for _, doc := range p.Inline {
		inline = append(inline, doc.Text)
	}
	return r.documents(ctx, a, inline, p.Attached)
}

// documents reads policies: texts, and managed ones by how they are attached. The list
// is never nil. A policy that is gone or cannot be read denies everything.
func (r identityReader) documents(ctx context.Context, a *iam.Account, texts, attached []string) ([]*policy.Policy, error) {
	list := make([]*policy.Policy, 0, len(texts)+len(attached))
	for _, text := range texts {
		list = append(list, r.texts.parse(text))
	}
	for _, name := range attached {
		text := ""
		if every, ok := strings.CutPrefix(name, builtinMark); ok {
			text = builtin[every]
		} else {
			p := &Policy{}
			if _, err := r.get(ctx, keyOf(a, sortPolicy, name), p); err != nil {
				return nil, err
			}
			text = p.Version(p.Current).GetText()
		}
		list = append(list, r.texts.parse(text))
	}
	return list, nil
}

// lockedOut stands for a policy that cannot be read.
var lockedOut, _ = policy.Parse([]byte(`{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}`), policy.Identity, "")

// parsed remembers what texts mean: a policy's text never changes its meaning.
type parsed struct {
	mu sync.Mutex
	of map[string]*policy.Policy // guarded by mu
}

func (m *parsed) parse(text string) *policy.Policy {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.of[text]; p != nil {
		return p
	}
	p, err := policy.ParseMinIO([]byte(text), policy.Identity, "")
	if err != nil {
		p = lockedOut
	}
	if m.of == nil || len(m.of) >= textsMax {
		m.of = map[string]*policy.Policy{}
	}
	m.of[text] = p
	return p
}
