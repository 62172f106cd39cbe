package directory

// Whether a credential is alive is decided in one place, origin.check, from everything that the
// credential came from. The other functions here only read those rows.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"time"

	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/sigv4"
)

// origin is the present state of everything that a credential depends on.
type origin struct {
	// claims is nil for an access key.
	claims *session.Claims
	// account is the one in which the credential acts. states are those of all accounts on the way.
	account *iam.Account
	states  []Tenant_State
	// rootKeys are those of the tenants among them.
	rootKeys []string
	// key is the access key at the start, and user its user or the one who signed on. Each is nil
	// if the credential has none.
	key  *keyState
	user *userState
	// roles are those of the chain, and last the session's own. A deleted one is nil.
	roles           []*Principal
	providerDeleted bool
}

type keyState struct {
	life session.Key
	// row and account are nil if the key does not exist. A configured key has an empty, active row.
	row     *AccessKey
	account *iam.Account
	// rootReplaced says that it is a service account of a root key that is gone.
	rootReplaced bool
}

type userState struct {
	// row is nil if the user was deleted, even if another one has the name now.
	row *Principal
	// inDisabledGroup is read only for the session of a role. The group's denial stops all else.
	inDisabledGroup bool
}

func isDisabled(p *Principal) bool {
	_, found := findInline(p, DisabledPolicy)
	return found
}

// rejection is the error for a known credential that does not work.
type rejection struct {
	iam.Standing
	// public is what Lookup returns.
	public error
}

func (r *rejection) Error() string { return r.Reason }
func (r *rejection) Unwrap() error { return r.public }

// check returns nil if the credential is alive. Permanent causes come first, so that Paused
// is true only of a credential that can return.
func (o *origin) check(now time.Time) *rejection {
	r := &rejection{public: sigv4.ErrUnknownKey}
	if o.claims != nil {
		r.public = sigv4.ErrInvalidToken
	}
	switch {
	case o.claims != nil && now.Unix() >= o.claims.Expires:
		r.Reason, r.public = "the session has expired", sigv4.ErrExpiredToken
	case slices.Contains(o.states, Tenant_DELETING), slices.Contains(o.states, Tenant_DELETED):
		r.Reason = "the account was deleted"
	case o.key != nil && o.key.row == nil:
		r.Reason = "the access key was deleted"
	case o.user != nil && o.user.row == nil:
		r.Reason = "the user was deleted"
	case o.key != nil && o.key.row.ExpiresS != 0 && now.Unix() >= o.key.row.ExpiresS:
		r.Reason = "the access key has expired"
	case o.key != nil && !o.key.row.Active:
		r.Reason = "the access key is inactive"
	case o.key != nil && o.claims != nil && !o.key.issued(o.claims):
		r.Reason = "the access key was deactivated or replaced after the session began"
	case o.key == nil && o.user != nil && o.external().GetRemovals() != o.claims.Removals:
		r.Reason = "the user was removed or changed after the session began"
	case slices.Contains(o.roles, nil):
		r.Reason = "the role was deleted"
	case o.providerDeleted:
		r.Reason = "the identity provider was deleted"
	case o.key != nil && o.key.rootReplaced:
		r.Reason, r.Paused, r.public = "the root key of the service account was replaced", o.key.row.Root.isConfigured(), errRootReplaced
	case slices.Contains(o.states, Tenant_SUSPENDED):
		r.Reason, r.Paused, r.public = "the account is suspended", true, errSuspended
	case o.claims != nil && o.user != nil && isDisabled(o.user.row): // its denial does not reach the session of a role
		r.Reason, r.Paused = "the user is disabled", true
	case o.user != nil && o.user.inDisabledGroup:
		r.Reason, r.Paused = "a group of the user is disabled", true
	case o.external() != nil && !o.external().valid(now):
		r.Reason, r.Paused = "the identity provider has not confirmed the user", true
	default:
		return nil
	}
	return r
}

// external is nil unless the credential belongs to a user of an identity provider.
func (o *origin) external() *External {
	if o.user == nil {
		return nil
	}
	return o.user.row.GetExternal()
}

// issued reports whether a session began with the key as it is now, and not before it was deactivated or
// replaced.
func (k *keyState) issued(c *session.Claims) bool {
	if c.Sort != session.OfRole && (k.account.Canonical != c.Account || (c.Sort == session.OfUser) == (k.row.User == "")) {
		return false
	}
	if c.Origin.Known() {
		return *c.Origin.Key == k.life
	}
	// A token of an earlier release has no count of deactivations.
	return c.ParentImported == k.life.Imported && c.Issued >= k.row.ActivatedS
}

// readOrigin reads the origin of an access key, or of the session with these claims.
func (r identityReader) readOrigin(ctx context.Context, accessKey string, claims *session.Claims) (o *origin, err error) {
	o = &origin{claims: claims}
	if claims == nil {
		err = r.readKey(ctx, o, accessKey)
		o.account = o.key.account
		return o, err
	}
	if o.account, err = r.readAccount(ctx, o, claims.Account); err != nil {
		return nil, err
	}
	switch claims.Sort {
	case session.OfRoot, session.OfLimitedRoot, session.OfUser:
		err = r.readKey(ctx, o, claims.Parent)
	case session.OfExternal:
		err = r.readUser(ctx, o, o.account, claims.Name, claims.ID)
	case session.OfRole:
		if err = r.readChain(ctx, o, claims.Origin); err == nil {
			err = r.readRole(ctx, o, o.account, claims.Name, claims.ID)
		}
	default:
		err = sigv4.ErrInvalidToken
	}
	return o, err
}

// readChain reads what led to the session of a role. A token of an earlier release does not say.
func (r identityReader) readChain(ctx context.Context, o *origin, from *session.Origin) error {
	if from == nil {
		return nil
	}
	if from.Key != nil {
		if err := r.readKey(ctx, o, from.Key.ID); err != nil {
			return err
		}
		if err := r.readGroups(ctx, o); err != nil {
			return err
		}
	}
	if from.Provider != nil {
		a, err := r.readAccount(ctx, o, r.canonicalOf(from.Provider.Account))
		if err != nil {
			return err
		}
		p := &Provider{}
		version, err := r.get(ctx, providerKey(a, from.Provider.URL), p)
		if err != nil {
			return err
		}
		o.providerDeleted = version == 0 || p.CreatedNs != from.Provider.CreatedNs
	}
	for _, role := range from.Roles {
		a, err := r.readAccount(ctx, o, r.canonicalOf(role.Account))
		if err == nil {
			err = r.readRole(ctx, o, a, role.Name, role.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r identityReader) canonicalOf(id string) string {
	if a := r.configured.AccountByID(id); a != nil {
		return a.Canonical
	}
	if account.IsID(id) {
		return account.CanonicalOf(id)
	}
	return iam.CanonicalOf(id)
}

// readAccount treats an account that is no longer configured as deleted.
func (r identityReader) readAccount(ctx context.Context, o *origin, canonical string) (*iam.Account, error) {
	if a := r.configured.Account(canonical); a != nil {
		o.states = append(o.states, Tenant_ACTIVE)
		return a, nil
	}
	id := account.IDOf(canonical)
	if id == "" {
		o.states = append(o.states, Tenant_DELETED)
		return &iam.Account{ID: canonical, Canonical: canonical}, nil
	}
	t, err := r.readTenant(ctx, id)
	o.states, o.rootKeys = append(o.states, t.State), append(o.rootKeys, t.RootKeys...)
	return t.Account(), err
}

// readKey reads an access key with its account and user.
func (r identityReader) readKey(ctx context.Context, o *origin, id string) error {
	o.key = &keyState{life: session.Key{ID: id}}
	if cred, err := r.configured.Lookup(ctx, id, ""); err == nil {
		o.key.row, o.key.account, o.key.life.Digest = &AccessKey{Active: true}, r.configured.Account(cred.Account), digestOf(cred.Secret)
		return nil
	}
	// The key names its user. If that is renamed between the two reads, the key has changed too.
	for previous := uint64(0); ; {
		k := &AccessKey{}
		version, err := r.get(ctx, accessKeyRow(id), k)
		if err != nil || version == previous {
			return err
		}
		previous = version
		if version == 0 {
			o.key.row = nil
			return nil
		}
		o.key.row, o.key.life.Imported, o.key.life.Deactivations = k, k.importedNs(), k.Deactivations
		if o.key.account, err = r.readAccount(ctx, o, hex.EncodeToString(k.Account)); err != nil || slices.Contains(o.rootKeys, id) {
			return err
		}
		if o.key.rootReplaced, err = r.isReplaced(ctx, o.key.account, k.Root); err != nil {
			return err
		}
		if err := r.readUser(ctx, o, o.key.account, k.User, k.UserId); err != nil || o.user.row != nil {
			return err
		}
	}
}

func (r identityReader) readUser(ctx context.Context, o *origin, a *iam.Account, name, id string) error {
	p, err := r.readPrincipal(ctx, a, User, name, id)
	o.user = &userState{row: p}
	return err
}

// readGroups reads whether the key's user is in a disabled group.
func (r identityReader) readGroups(ctx context.Context, o *origin) error {
	if o.user == nil {
		return nil
	}
	for _, name := range o.user.row.GetGroups() {
		g := &Principal{}
		if _, err := r.get(ctx, keyOf(o.key.account, byte(Group), name), g); err != nil {
			return err
		}
		o.user.inDisabledGroup = o.user.inDisabledGroup || isDisabled(g)
	}
	return nil
}

func (r identityReader) readRole(ctx context.Context, o *origin, a *iam.Account, name, id string) error {
	p, err := r.readPrincipal(ctx, a, Role, name, id)
	o.roles = append(o.roles, p)
	return err
}

// readPrincipal returns nil unless the name still belongs to the id.
func (r identityReader) readPrincipal(ctx context.Context, a *iam.Account, sort Sort, name, id string) (*Principal, error) {
	p := &Principal{}
	version, err := r.get(ctx, keyOf(a, byte(sort), name), p)
	if err != nil || version == 0 || p.Id != id {
		return nil, err
	}
	return p, nil
}

// digestOf tells the secrets of a configured key apart. It is stored only in sealed tokens.
func digestOf(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return base64.RawStdEncoding.EncodeToString(sum[:12])
}

// importedNs is 0 for a generated key, whose id is never used twice.
func (k *AccessKey) importedNs() int64 {
	if k.Imported() {
		return k.CreatedNs
	}
	return 0
}

// keyHolder returns the present ARN of the key's user or root, empty if that is gone.
func (o *origin) keyHolder() string {
	switch {
	case o.key == nil || o.key.row == nil:
		return ""
	case o.user == nil:
		return iam.RootOf(o.key.account).ARN
	case o.user.row == nil:
		return iam.ARN(o.key.account, "user", "/", o.key.row.User)
	}
	return iam.ARN(o.key.account, "user", o.user.row.Path, o.user.row.Name)
}

// holderID returns the iam.Identity.ID of the key's user or root, empty if that is gone.
func (o *origin) holderID() string {
	switch {
	case o.key == nil || o.key.row == nil:
		return ""
	case o.user == nil:
		return iam.RootOf(o.key.account).ID
	}
	return o.user.row.GetId()
}

// ofSession returns the origin that records name and that further sessions inherit. It is nil for
// a sign-on, and for a role session of an earlier release.
func (o *origin) ofSession() *session.Origin {
	c := o.claims
	switch {
	case c.Origin != nil:
		from := *c.Origin
		// The id of an imported key may belong to another user now.
		if from.Key != nil && from.Key.Imported == o.key.life.Imported {
			from.Holder = cmp.Or(o.keyHolder(), from.Holder)
		}
		return &from
	case o.key == nil:
		return nil
	case c.ParentImported != o.key.life.Imported:
		return &session.Origin{Key: &session.Key{ID: c.Parent, Imported: c.ParentImported}}
	}
	return &session.Origin{Holder: o.keyHolder(), Key: &o.key.life}
}

// name returns only the names of whom a rejected credential acted for.
func (o *origin) name() *iam.Identity {
	who, c := &iam.Identity{Account: o.account}, o.claims
	if c == nil {
		who.ARN = o.keyHolder()
		return who
	}
	who.Origin = o.ofSession()
	switch c.Sort {
	case session.OfRole:
		who.ARN = SessionARN(o.account, c.Name, c.Session)
	case session.OfExternal:
		who.ARN = iam.ARN(o.account, "user", ExternalPath, c.Name)
	default:
		who.ARN = cmp.Or(who.Origin.Holder, iam.ARN(o.account, "access-key", "/", c.Parent))
	}
	return who
}
