package directory

// From a name to the subject of a rate limit, and back.

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
)

// rootName is the name under which an account's root is shown as a user. No user can have it.
const rootName = "(root)"

var principalSorts = map[string]Sort{account.KindUser: User, account.KindRole: Role}

func accountSubject(a *iam.Account) *RateLimit {
	return &RateLimit{Kind: account.KindAccount, Id: a.Canonical, Account: a.Canonical, Name: cmp.Or(a.Name, a.ID)}
}

func (l *RateLimit) shown(name string, owner *iam.Account) account.Limit {
	return account.Limit{Kind: l.Kind, Name: name, Account: cmp.Or(owner.Name, owner.ID), RequestsPerSecond: l.RequestsPerSecond, BytesPerSecond: l.BytesPerSecond}
}

// find returns a limit without rates for what has the name now, and its account.
func (r Rates) find(ctx context.Context, kind, name string) (subject *RateLimit, owner *iam.Account, err error) {
	d := r.Directory
	switch kind {
	case account.KindAccount:
		if owner, err = d.accountNamed(ctx, name); err != nil {
			return nil, nil, err
		}
		return accountSubject(owner), owner, nil
	case account.KindUser, account.KindRole:
		return d.principalSubject(ctx, kind, name)
	case account.KindKey:
		return d.keySubject(ctx, name)
	case account.KindBucket:
		id, canonical, err := r.Bucket(ctx, name)
		if err != nil || id == "" {
			return nil, nil, cmp.Or(err, noSubject(kind, name))
		}
		owner, err = d.untrackedReader().readAccount(ctx, &origin{}, canonical)
		return &RateLimit{Kind: kind, Id: id, Account: canonical, Name: name}, owner, err
	}
	return nil, nil, invalid("%.70q cannot have a limit. Want one of: %s.", kind, strings.Join(account.Kinds(), ", "))
}

func noSubject(what, name string) error {
	return s3.E(s3.NoSuchEntity, fmt.Sprintf("There is no %s %.200q.", what, name))
}

func (d *Directory) accountNamed(ctx context.Context, name string) (*iam.Account, error) {
	if a := d.Configured(name); a != nil && name != "" {
		return a, nil
	}
	t, err := d.FindTenant(ctx, name)
	if err != nil || t.State > Tenant_SUSPENDED {
		return nil, cmp.Or(err, noSubject("account", name))
	}
	return t.Account(), nil
}

// principalSubject takes NAME, ACCOUNT/NAME or an ARN. An ARN says itself whether it is that of a user, role or root.
func (d *Directory) principalSubject(ctx context.Context, kind, text string) (*RateLimit, *iam.Account, error) {
	ownerName, name, qualified := strings.Cut(text, "/")
	arn, isARN := strings.CutPrefix(text, "arn:aws:iam::")
	switch {
	case isARN:
		ownerName, name, _ = strings.Cut(arn, ":")
		kind, _, _ = strings.Cut(name, "/")
		name = name[strings.LastIndexByte(name, '/')+1:]
	case !qualified && d.Operator() != nil:
		ownerName, name = d.Operator().ID, text
	}
	owner, err := d.accountNamed(ctx, ownerName)
	if err != nil {
		return nil, nil, err
	}
	if root := iam.RootOf(owner); text == root.ARN || kind == account.KindUser && name == rootName {
		return &RateLimit{Kind: account.KindUser, Id: root.ID, Account: owner.Canonical, Name: rootName}, owner, nil
	}
	sort, p := principalSorts[kind], &Principal{}
	if sort == 0 || len(name) > userNameMax {
		return nil, nil, noSubject("user or role", text)
	}
	if _, err := d.get(ctx, keyOf(owner, byte(sort), name), p); err != nil {
		return nil, nil, err
	}
	if p.Id == "" {
		return nil, nil, s3.E(s3.NoSuchEntity, fmt.Sprintf("The account %s has no %s %q. Name one of another account as ACCOUNT/NAME.", cmp.Or(owner.Name, owner.ID), kind, name))
	}
	return &RateLimit{Kind: kind, Id: p.Id, Account: owner.Canonical, Name: p.Name}, owner, nil
}

func (d *Directory) keySubject(ctx context.Context, id string) (*RateLimit, *iam.Account, error) {
	o, err := d.readHolder(ctx, id)
	if err != nil || o.holderID() == "" {
		return nil, nil, cmp.Or(err, noSubject("permanent access key", id))
	}
	return &RateLimit{Kind: account.KindKey, Id: id, Holder: o.holderID(), Account: o.key.account.Canonical, Name: id}, o.key.account, nil
}

// readHolder reads an access key with its account and user.
func (d *Directory) readHolder(ctx context.Context, id string) (*origin, error) {
	o := &origin{}
	if _, err := d.Static.Lookup(ctx, id, ""); err != nil && !isAccessKey(id) {
		return o, nil
	}
	return o, d.untrackedReader().readKey(ctx, o, id)
}

// subjects finds out what has become of the subjects of limits.
type subjects struct {
	Rates
	// names has the names by id of each sort and account that had to be searched, by the prefix of its rows.
	names map[string]map[string]string
}

func (r Rates) newSubjects() *subjects { return &subjects{r, map[string]map[string]string{}} }

// describe returns a limit with the present names, and whether its subject exists.
func (s *subjects) describe(ctx context.Context, l *RateLimit) (_ account.Limit, exists bool, err error) {
	o := &origin{}
	owner, err := s.Directory.untrackedReader().readAccount(ctx, o, l.Account)
	if err != nil {
		return account.Limit{}, false, err
	}
	name := l.Name
	switch {
	case l.Kind == account.KindBucket:
		var id string
		id, _, err = s.Bucket(ctx, name)
		exists = id == l.Id
	case o.states[0] > Tenant_SUSPENDED:
	case l.Kind == account.KindAccount:
		name, exists = accountSubject(owner).Name, true
	case l.Kind == account.KindKey:
		o, err = s.Directory.readHolder(ctx, l.Id)
		exists = err == nil && o.holderID() == l.Holder
	case name == rootName:
		exists = true
	default:
		name, err = s.nameOf(ctx, owner, l)
		exists = name != ""
	}
	return l.shown(name, owner), exists, err
}

// nameOf returns the name of a user or role, which may have been renamed, or "" if it was deleted.
func (s *subjects) nameOf(ctx context.Context, owner *iam.Account, l *RateLimit) (string, error) {
	sort := principalSorts[l.Kind]
	if p, err := s.Directory.untrackedReader().readPrincipal(ctx, owner, sort, l.Name, l.Id); err != nil || p != nil {
		return p.GetName(), err
	}
	prefix := under(owner, byte(sort))
	names := s.names[string(prefix)]
	if names == nil {
		names = map[string]string{}
		err := s.Directory.pages(ctx, prefix, nil, func(r *meta.Row) (bool, error) {
			p := &Principal{}
			err := decode(r, p)
			names[p.Id] = p.Name
			return true, err
		})
		if err != nil {
			return "", err
		}
		s.names[string(prefix)] = names
	}
	return names[l.Id], nil
}
