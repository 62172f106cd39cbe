package minioadmin

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
)

// place is where IAM has something, or would have it.
type place struct {
	// shown is the name that mc sees.
	shown      string
	name, path string
}

// entity is a user, group or policy. It is nil if there is none.
type entity interface {
	comparable
	GetName() string
	GetPath() string
}

// locate finds what mc means by a name: the entity that has exactly that name, or else the one that
// holds it in its path because IAM rejects it or has it in another case.
func locate[E entity](shown string, bytesMax int, read func(name string) (E, error)) (at place, found E, err error) {
	var none, namesake E
	fits := minioapi.FitsIAM(shown, bytesMax)
	if fits {
		if namesake, err = read(shown); err != nil || namesake != none && namesake.GetName() == shown {
			return place{shown, shown, namesake.GetPath()}, namesake, err
		}
	}
	at = place{shown, minioapi.HashedName(shown, "", bytesMax), directory.MinIOPathOf(shown)}
	if found, err = read(at.name); err != nil || found != none && found.GetName() == at.name && found.GetPath() == at.path {
		return at, found, err
	}
	if fits && namesake == none {
		at = place{shown, shown, directory.MinIOPath}
	}
	return at, none, nil
}

// shownName is the reverse of locate.
func shownName[E entity](e E, bytesMax int, read func(name string) (E, error)) (string, error) {
	atMinIO := directory.MinIOName(e.GetPath(), e.GetName())
	if atMinIO == "" || atMinIO == e.GetName() {
		return e.GetName(), nil
	}
	if at, _, err := locate(atMinIO, bytesMax, read); err != nil || at.name != e.GetName() {
		return e.GetName(), err
	}
	return atMinIO, nil
}

// checkName rejects the name of a new group or policy.
func checkName(what, name string) error {
	if name == "" || strings.Contains(name, ",") || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) ||
		directory.CheckPath(directory.MinIOPathOf(name)) != nil {
		return invalid("The name of the %s is empty or too long, or has a comma or a control character. Choose another.", what)
	}
	return nil
}

// principal is a user or group that need not exist.
type principal struct {
	place
	sort directory.Sort
	row  *directory.Principal // nil if there is none
}

func nameMax(sort directory.Sort) int {
	if sort == directory.User {
		return minioapi.UserNameMax
	}
	return minioapi.OtherNameMax
}

func (c *call) reader(sort directory.Sort) func(string) (*directory.Principal, error) {
	return func(name string) (*directory.Principal, error) {
		return c.Directory.Find(c.ctx, c.account, sort, name)
	}
}

func (c *call) find(sort directory.Sort, shown string) (*principal, error) {
	at, row, err := locate(shown, nameMax(sort), c.reader(sort))
	return &principal{at, sort, row}, err
}

func (c *call) principalOf(sort directory.Sort, row *directory.Principal) (*principal, error) {
	shown, err := shownName(row, nameMax(sort), c.reader(sort))
	return &principal{place{shown, row.Name, row.Path}, sort, row}, err
}

// word is how the sort stands in IAM's actions.
func (p *principal) word() string {
	if p.sort == directory.User {
		return "User"
	}
	return "Group"
}

// params name the principal in an IAM action.
func (p *principal) params() map[string]string {
	params := map[string]string{p.word() + "Name": p.name}
	if p.row == nil {
		params["Path"], params["PlannedPath"] = p.path, p.path
	}
	return params
}

func (p *principal) hasInline(name string) bool {
	return slices.ContainsFunc(p.row.GetInline(), func(d *directory.Document) bool { return d.Name == name })
}

// hasKeys reports whether mc sees the access keys of a user. Those of an identity provider's user follow that provider.
func (p *principal) hasKeys() bool { return p.row != nil && p.row.External == nil }

// exists reports whether mc sees the principal itself. MinIO does not list its root.
func (p *principal) exists() bool { return p.hasKeys() && !p.hasInline(minioapi.RootPolicy) }

func (p *principal) created() time.Time { return time.Unix(0, p.row.CreatedNs).UTC() }

// demand is permitOn for a principal that must exist. Only those who have the permissions learn whether it does.
func (c *call) demand(p *principal, actions ...string) error {
	if err := c.permitOn(p, actions...); err != nil {
		return err
	}
	if !p.exists() {
		return errNoSuch(p.sort, p.shown)
	}
	return nil
}

// create stores a principal that does not exist.
func (c *call) create(p *principal, inline ...*directory.Document) (err error) {
	p.row, err = c.Directory.Create(c.ctx, c.account, p.sort, &directory.Principal{Name: p.name, Path: p.path, Origin: minioapi.Origin, Inline: inline})
	return racedIfExists(err)
}

// all lists the account's users or groups, if the sender may.
func (c *call) all(sort directory.Sort) (list []*principal, err error) {
	if err := c.permit(nil, "List"+(&principal{sort: sort}).word()+"s"); err != nil {
		return nil, err
	}
	for marker := ""; ; {
		var page []*directory.Principal
		if page, marker, err = c.Directory.List(c.ctx, c.account, sort, "/", marker, directory.ListMax); err != nil {
			return nil, err
		}
		for _, row := range page {
			p, err := c.principalOf(sort, row)
			if err != nil {
				return nil, err
			}
			list = append(list, p)
		}
		if marker == "" {
			return list, nil
		}
	}
}

// shownKey is a name in a principal's row: of a group, or else of an attached policy.
type shownKey struct {
	group bool
	name  string
}

// shownList returns the names by which mc knows a user's groups or a principal's policies, sorted.
func (c *call) shownList(groups bool, names []string) (list []string, err error) {
	if c.shownNames == nil {
		c.shownNames = map[shownKey]string{}
	}
	for _, name := range names {
		key := shownKey{groups, name}
		if c.shownNames[key] == "" {
			if c.shownNames[key], err = c.readShown(key); err != nil {
				return nil, err
			}
		}
		list = append(list, c.shownNames[key])
	}
	slices.Sort(list)
	return list, nil
}

func (c *call) readShown(key shownKey) (string, error) {
	if !key.group {
		m, err := c.attachedPolicy(key.name)
		return m.shown, err
	}
	row, err := c.Directory.Find(c.ctx, c.account, directory.Group, key.name)
	if row == nil {
		return key.name, err
	}
	return shownName(row, minioapi.OtherNameMax, c.reader(directory.Group))
}

func (c *call) groupsOf(p *principal) ([]string, error)   { return c.shownList(true, p.row.Groups) }
func (c *call) policiesOf(p *principal) ([]string, error) { return c.shownList(false, p.row.Attached) }
