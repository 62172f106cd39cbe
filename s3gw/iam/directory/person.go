package directory

// A person is a provider's subject, and has one user. The user's name follows the provider's, but
// no name passes to another person while the user exists, because policies refer to names.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/auth/signonindex"
	"ashlar/s3gw/s3"
)

// formerNamesMax bounds the names that one person can reserve. After that, the user keeps its name.
const formerNamesMax = 16

// ExternalName returns the user name for a name at an identity provider. One that IAM does not
// allow is spelled in ASCII, and gets a hash that tells it from others with that spelling.
func ExternalName(name string) (string, error) {
	if checkName("", name, userNameMax) == nil {
		return name, nil
	}
	if strings.TrimSpace(name) == "" || !utf8.ValidString(name) || strings.ContainsAny(name, "/*") || strings.ContainsFunc(name, unicode.IsControl) {
		return "", s3.E(s3.AccessDenied, fmt.Sprintf("The identity provider gives you the name %.80q, which is empty or has /, * or a control character. "+
			"An administrator can choose another username-claim or username-attribute.", name))
	}
	decomposed := norm.NFD.String(strings.ToLower(name))
	spelled := strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Mn, r): // an accent
			return -1
		case checkName("", string(r), userNameMax) != nil:
			return '_'
		}
		return r
	}, decomposed)
	hash := MinIOSuffix(decomposed)
	return spelled[:min(len(spelled), userNameMax-len(hash))] + hash, nil
}

// userNames returns the user names that the person can have, the preferred one first.
func (c Confirmation) userNames() (names []string) {
	for _, given := range append([]string{c.Name}, c.Aliases...) {
		if name, err := ExternalName(given); err == nil {
			names = append(names, name)
		}
	}
	return names
}

func hasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
}

func (e *External) is(provider, subject string) bool {
	return e != nil && e.Provider == provider && e.Subject == subject
}

// ExternalUsers returns all users of an account who signed on through an identity provider.
func (d *Directory) ExternalUsers(ctx context.Context, a *iam.Account) (all []*Principal, err error) {
	for marker := ""; ; {
		var page []*Principal
		if page, marker, err = d.List(ctx, a, User, ExternalPath, marker, ListMax); err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(page, func(p *Principal) bool { return p.External == nil })...)
		if marker == "" {
			return all, nil
		}
	}
}

// ExternalUsersFor returns at least the person's users, and those who had the person's preferred name.
// It returns all users unless the index is complete, and agrees with their rows.
func (d *Directory) ExternalUsersFor(ctx context.Context, a *iam.Account, c Confirmation) (users []*Principal, err error) {
	index := signonindex.Index{Runner: d.members.Runner, Account: a.Canonical}
	if state, err := index.State(ctx); err != nil {
		return nil, err
	} else if !state.Complete {
		return d.ExternalUsers(ctx, a)
	}
	terms := []string{signonindex.PersonTerm(c.Provider, c.Subject)}
	if names := c.userNames(); len(names) > 0 {
		terms = append(terms, signonindex.FormerNameTerm(names[0]))
	}
	for _, term := range terms {
		entries, err := index.All(ctx, signonindex.Known, term)
		if err != nil {
			return nil, err
		}
		for _, f := range entries {
			p := &Principal{}
			if _, err := d.get(ctx, keyOf(a, byte(User), f.Name), p); err != nil {
				return nil, err
			}
			if !slices.Contains(signonindex.KnownAs(p.Name, p.External), f.Entry) { // it may just have been renamed
				return d.ExternalUsers(ctx, a)
			}
			users = append(users, p)
		}
	}
	return users, nil
}

// usersNamed reads those of the names that are users of the person.
func (ch *change) usersNamed(a *iam.Account, c Confirmation, names []string) (own []*Principal, err error) {
	for _, name := range names {
		p := &Principal{}
		if _, err := ch.read(keyOf(a, byte(User), name), p); err != nil {
			return nil, err
		}
		if p.External.is(c.Provider, c.Subject) && !slices.ContainsFunc(own, func(o *Principal) bool { return o.Id == p.Id }) {
			own = append(own, p)
		}
	}
	return own, nil
}

// searchUsers finds the person's users under any name, and also returns those of ExternalUsersFor.
// That can read all users, so it is only for first sign-ins, renames and merges.
func (ch *change) searchUsers(a *iam.Account, c Confirmation) (own, all []*Principal, err error) {
	if all, err = ch.d.ExternalUsersFor(ch.ctx, a, c); err != nil {
		return nil, nil, err
	}
	names := c.userNames() // a user that was just renamed may be missing in the list
	for _, p := range all {
		if p.External.is(c.Provider, c.Subject) {
			names = append(names, p.Name)
		}
	}
	own, err = ch.usersNamed(a, c, names)
	return own, all, err
}

// externalUser returns the one user of a person who signs in, or a new one.
func (ch *change) externalUser(a *iam.Account, c Confirmation) (*Principal, error) {
	own, err := ch.usersNamed(a, c, c.userNames())
	var all []*Principal
	if err == nil && len(own) != 1 {
		own, all, err = ch.searchUsers(a, c)
	}
	if err == nil && len(own) == 0 && len(c.Policies) > 0 && c.DNSubject != "" {
		own, err = ch.adoptID(a, c)
	}
	switch {
	case err != nil:
		return nil, err
	case len(own) == 0 && len(c.Policies) == 0:
		return nil, errNoGroup
	case len(own) == 0:
		return ch.firstUser(a, c, all)
	case len(c.Policies) == 0:
		return own[0], nil
	}
	return ch.unite(a, c, own, all)
}

// adoptID returns the users that an entry got before the directory showed its id, now with that id.
func (ch *change) adoptID(a *iam.Account, c Confirmation) ([]*Principal, error) {
	own, err := ch.usersNamed(a, Confirmation{Provider: c.Provider, Subject: c.DNSubject}, c.userNames())
	for _, p := range own {
		p.External.Subject = c.Subject
		ch.recordExternal(a, p, "ashlar:UpdateSignOnUser", map[string]string{"Subject": c.Subject, "FormerSubject": c.DNSubject})
	}
	return own, err
}

// firstUser returns a user for a person who has none at this provider.
func (ch *change) firstUser(a *iam.Account, c Confirmation, all []*Principal) (*Principal, error) {
	name, err := ExternalName(c.Name)
	if err != nil {
		return nil, err
	}
	p, err := ch.holder(a, name, all)
	switch {
	case err != nil:
		return nil, err
	case p == nil:
		return &Principal{Format: externalFormat, Name: name, Id: newID(idPrefixes[User]), Path: ExternalPath, CreatedNs: ch.d.clock().UnixNano(),
			External: &External{Provider: c.Provider, Subject: c.Subject}}, nil
	case !strings.EqualFold(p.Name, name):
		return nil, s3.E(s3.AccessDenied, "The user name "+name+" belongs to another identity, which is now named "+p.Name+". "+
			"An administrator can give you another name at the identity provider, or delete that user.")
	// Only users of a directory have a login. Its ids are unrelated to an issuer's subjects.
	case p.External == nil || p.External.Subject != c.Subject || (p.External.Login == "") != (c.Login == ""):
		return nil, s3.E(s3.AccessDenied, "The user name "+p.Name+" belongs to another identity. If that is no longer needed, an administrator can delete the user.")
	}
	// The issuer's URL has changed. The new issuer does not vouch for the old one's credentials.
	for _, id := range slices.Clone(p.Keys) {
		if err := ch.deleteUserKey(a, p, id, false); err != nil {
			return nil, err
		}
		ch.recordExternal(a, p, "iam:DeleteAccessKey", map[string]string{"AccessKeyId": id, "Reason": "the issuer has changed"})
	}
	p.Keys, p.External = nil, &External{Provider: c.Provider, Subject: c.Subject, Removals: p.External.Removals + 1, FormerNames: p.External.FormerNames}
	return p, nil
}

// holder returns the user who has or had a name, or nil.
func (ch *change) holder(a *iam.Account, name string, all []*Principal) (*Principal, error) {
	p := &Principal{}
	if there, err := ch.read(keyOf(a, byte(User), name), p); there || err != nil {
		return p, err
	}
	for _, p := range all {
		if hasName(p.External.FormerNames, name) {
			return p, nil
		}
	}
	return nil, nil
}

// MergeUsers gives an external user everything of the same person's other users, and deletes them.
func (d *Directory) MergeUsers(ctx context.Context, a *iam.Account, into *Principal) error {
	c := Confirmation{Provider: into.External.Provider, Subject: into.External.Subject, Name: into.Name}
	_, err := d.alterExternal(ctx, a, into, func(ch *change, _ *Principal) (*Principal, error) {
		own, all, err := ch.searchUsers(a, c)
		if err != nil || len(own) < 2 {
			return nil, cmp.Or(err, errSuperseded)
		}
		return ch.unite(a, c, own, all)
	})
	return err
}

// unite makes one user of a person's users, with a name that the person has if that is possible.
// Older releases created a user for each name. The caller stores the result.
func (ch *change) unite(a *iam.Account, c Confirmation, own, all []*Principal) (*Principal, error) {
	names := c.userNames()
	slices.SortFunc(own, func(p, q *Principal) int { return cmp.Compare(p.CreatedNs, q.CreatedNs) })
	current := slices.IndexFunc(own, func(p *Principal) bool { return hasName(names, p.Name) })
	p := own[max(current, 0)]
	name, groups := p.Name, slices.Clone(p.Groups)
	if current < 0 && len(names) > 0 && (len(p.External.FormerNames) < formerNamesMax || hasName(p.External.FormerNames, names[0])) {
		other, err := ch.holder(a, names[0], all)
		if err != nil {
			return nil, err
		}
		if other == nil || other.External.is(c.Provider, c.Subject) {
			name = names[0]
		}
	}
	if name == p.Name && len(own) == 1 {
		return p, nil
	}
	for _, other := range own {
		if other != p {
			if err := ch.absorb(a, p, other); err != nil {
				return nil, err
			}
		}
	}
	ch.d.members.Update(&ch.txn, keyOf(a, byte(User), p.Name), groups, nil)
	ch.d.members.Update(&ch.txn, keyOf(a, byte(User), name), nil, p.Groups)
	e := p.External
	if name != p.Name {
		ch.recordExternal(a, p, "ashlar:RenameSignOnUser", map[string]string{"Subject": e.Subject, "NewUserName": name})
		ch.drop(keyOf(a, byte(User), p.Name))
		// Sessions find their user by name. They must not return with that name.
		p.Name, e.FormerNames, e.Removals = name, append(e.FormerNames, p.Name), e.Removals+1
	}
	e.FormerNames = slices.DeleteFunc(e.FormerNames, func(n string) bool { return strings.EqualFold(n, name) })
	return p, ch.adoptKeys(p)
}

// absorb deletes the user other, and gives p its keys, inline policies, boundary, groups and names.
func (ch *change) absorb(a *iam.Account, p, other *Principal) error {
	switch {
	case p.Boundary == "":
		p.Boundary = other.Boundary
	case other.Boundary == "" || other.Boundary == p.Boundary:
		ch.countAttached(a, other.Boundary, -1)
	default:
		return s3.E(s3.AccessDenied, "The users "+p.Name+" and "+other.Name+" are the same person, but have different permissions boundaries. "+
			"An administrator must give them the same boundary, or delete one of them.")
	}
	for _, doc := range other.Inline {
		at, taken := findInline(p, doc.Name)
		if taken && p.Inline[at].Text == doc.Text {
			continue
		}
		if taken {
			doc.Name = doc.Name[:min(len(doc.Name), otherNameMax-len(other.Id)-1)] + "-" + other.Id
			at, _ = findInline(p, doc.Name)
		}
		p.Inline = slices.Insert(p.Inline, at, doc)
	}
	for _, group := range other.Groups {
		if at, member := slices.BinarySearch(p.Groups, group); member {
			ch.count(counterOf(a, byte(Group), group), -1)
		} else {
			p.Groups = slices.Insert(p.Groups, at, group)
		}
	}
	for _, name := range other.Attached {
		ch.countAttached(a, name, -1)
	}
	e := p.External
	p.Keys, e.NeededUntilS = append(p.Keys, other.Keys...), max(e.NeededUntilS, other.External.NeededUntilS)
	e.FormerNames = slices.Concat(e.FormerNames, other.External.FormerNames, []string{other.Name})
	key := keyOf(a, byte(User), other.Name)
	ch.drop(key)
	ch.d.members.Update(&ch.txn, key, other.Groups, nil)
	ch.recordExternal(a, other, "ashlar:MergeSignOnUser", map[string]string{"Subject": e.Subject, "IntoUserName": p.Name})
	return nil
}

// adoptKeys points the user's access keys at its present name and id.
func (ch *change) adoptKeys(p *Principal) error {
	for _, id := range p.Keys {
		k := &AccessKey{}
		if there, err := ch.read(accessKeyRow(id), k); err != nil || !there {
			return cmp.Or(err, noSuch("access key", id))
		}
		if k.UserId != p.Id {
			k.Deactivations++ // its sessions belonged to the deleted user
		}
		k.User, k.UserId = p.Name, p.Id
		if err := ch.put(accessKeyRow(id), k); err != nil {
			return err
		}
	}
	return nil
}
