package minioadmin

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// association is a request to change which policies a user or group has.
type association struct {
	*principal
	names []string
	// has are the policies that are attached now.
	has []managed
}

// policiesMax bounds the names in one request. A user or group cannot have more.
const policiesMax = 1000

// The permissions for attaching and detaching, and for the older request that does both.
const (
	associateAction = "admin:UpdatePolicyAssociation"
	setAction       = "admin:AttachUserOrGroupPolicy"
)

func (c *call) associate(sort directory.Sort, name string, policies []string) (a association, err error) {
	c.record(name, "Kind", sort.String(), "Policies", strings.Join(policies, ","))
	if err := c.rejectDenied(associateAction, setAction); err != nil {
		return a, err
	}
	if a.names = slices.Compact(slices.Sorted(slices.Values(policies))); len(a.names) > policiesMax {
		return a, invalid("A user or group has at most %d policies.", policiesMax)
	}
	if a.principal, err = c.find(sort, name); err != nil {
		return a, err
	}
	for _, attached := range a.row.GetAttached() {
		m, err := c.attachedPolicy(attached)
		if err != nil {
			return a, err
		}
		a.has = append(a.has, m)
	}
	return a, nil
}

func (c *call) openAssociation() (association, error) {
	var body struct {
		Policies    []string
		User, Group string
	}
	if c.decide(c.adminAction, "*") == policy.None && c.decideAs(setAction, setAction, "*") == policy.Allow {
		c.adminAction = setAction // MinIO also accepts the permission for the older request
	}
	switch err := c.decode(&body); {
	case err != nil:
		return association{}, err
	case len(body.Policies) == 0 || (body.User == "") == (body.Group == ""):
		return association{}, invalid("Name at least one policy, and either a user or a group.")
	case body.User != "":
		return c.associate(directory.User, body.User, body.Policies)
	}
	return c.associate(directory.Group, body.Group, body.Policies)
}

// named returns the policies of the request, if the sender may attach or detach them all, and the principal exists.
func (c *call) named(a association, verb string) (list []managed, err error) {
	for _, name := range a.names {
		m, err := c.findPolicy(name)
		if at := slices.IndexFunc(a.has, func(has managed) bool { return has.shown == name }); at >= 0 && verb == "Detach" {
			m = a.has[at] // a built-in policy may have a namesake
		}
		if err == nil {
			err = c.permitLink(verb, a.principal, m.arn)
		}
		if err != nil {
			return nil, err
		}
		list = append(list, m)
	}
	if len(list) == 0 {
		return nil, c.demand(a.principal, "ListAttached"+a.word()+"Policies")
	}
	if !a.exists() {
		return nil, errNoSuch(a.sort, a.shown)
	}
	return list, nil
}

func among(list []managed) func(managed) bool {
	return func(m managed) bool {
		return slices.ContainsFunc(list, func(other managed) bool { return other.arn == m.arn })
	}
}

func without(list, others []managed) []managed {
	return slices.DeleteFunc(slices.Clone(list), among(others))
}

// relink attaches and detaches policies. It first creates the canned ones that IAM does not have yet.
func (c *call) relink(a association, attach, detach []managed) error {
	var add, remove []string
	for _, m := range attach {
		if m.text == "" {
			return errNoPolicy(m.shown)
		}
		if m.row == nil {
			if err := c.permit(m.params(), "CreatePolicy"); err != nil {
				return err
			}
		}
		add = append(add, m.arn)
	}
	for _, m := range detach {
		if err := c.permitLink("Detach", a.principal, m.arn); err != nil {
			return err
		}
		remove = append(remove, m.arn)
	}
	for _, m := range attach {
		if m.row == nil {
			if err := c.createPolicy(m, m.text); err != nil {
				return err
			}
		}
	}
	if len(add) == 0 {
		c.revoking()
	}
	err := c.Directory.ChangeAttached(c.ctx, c.account, a.sort, a.name, add, remove)
	if is(err, s3.NoSuchEntity) {
		return errRaced
	}
	return err
}

func (c *call) changeReport(field string, changed []managed) map[string]any {
	var names []string
	for _, m := range changed {
		names = append(names, m.shown)
	}
	return map[string]any{field: names, "updatedAt": c.Now().UTC()}
}

func attachPolicies(c *call) (any, error) {
	a, err := c.openAssociation()
	if err != nil {
		return nil, err
	}
	list, err := c.named(a, "Attach")
	if err != nil {
		return nil, err
	}
	if list = without(list, a.has); len(list) == 0 {
		return nil, cmp.Or(c.Directory.ConfirmSaved(c.ctx), errNoChange)
	}
	return c.changeReport("policiesAttached", list), c.relink(a, list, nil)
}

func detachPolicies(c *call) (any, error) {
	a, err := c.openAssociation()
	if err != nil {
		return nil, err
	}
	list, err := c.named(a, "Detach")
	if err != nil {
		return nil, err
	}
	if list = without(list, without(list, a.has)); len(list) == 0 {
		return nil, cmp.Or(c.Directory.ConfirmSaved(c.ctx), errNoChange)
	}
	return c.changeReport("policiesDetached", list), c.relink(a, nil, list)
}

// setPolicies replaces the policies of a user or group. Older clients send it for set, unset and update.
func setPolicies(c *call) (any, error) {
	sort := directory.User
	if c.Query.Value("isGroup") == "true" {
		sort = directory.Group
	}
	var names []string
	for name := range strings.SplitSeq(c.Query.Value("policyName"), ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	a, err := c.associate(sort, c.Query.Value("userOrGroup"), names)
	if err != nil {
		return nil, err
	}
	list, err := c.named(a, "Attach")
	if err != nil {
		return nil, err
	}
	attach, detach := without(list, a.has), without(a.has, list)
	if len(attach)+len(detach) == 0 {
		return nil, c.Directory.ConfirmSaved(c.ctx)
	}
	return nil, c.relink(a, attach, detach)
}

type groupMapping struct {
	Group    string   `json:"group"`
	Policies []string `json:"policies"`
}

type userMapping struct {
	User     string         `json:"user"`
	Policies []string       `json:"policies"`
	MemberOf []groupMapping `json:"memberOfMappings,omitempty"`
}

type policyMapping struct {
	Policy string   `json:"policy"`
	Users  []string `json:"users"`
	Groups []string `json:"groups"`
}

type entities struct {
	Timestamp time.Time        `json:"timestamp"`
	Users     []userMapping    `json:"userMappings,omitempty"`
	Groups    []groupMapping   `json:"groupMappings,omitempty"`
	Policies  []*policyMapping `json:"policyMappings,omitempty"`
}

// values returns those of a parameter that may be repeated, sorted.
func (c *call) values(name string) (list []string) {
	for _, p := range c.Query {
		if p.Name == name {
			list = append(list, p.Value)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// listPolicyEntities shows the policies of the named users and groups, and who has the named policies.
// Without any name, it shows that for all policies.
func listPolicyEntities(c *call) (any, error) {
	users, groups, policies := c.values("user"), c.values("group"), c.values("policy")
	out := entities{Timestamp: c.Now().UTC()}
	var err error
	if out.Groups, err = c.groupMappings(groups); err != nil {
		return nil, err
	}
	for _, name := range users {
		m, err := c.userMapping(name)
		if err != nil {
			return nil, err
		}
		if len(m.Policies)+len(m.MemberOf) > 0 {
			out.Users = append(out.Users, m)
		}
	}
	if len(policies) > 0 || len(users)+len(groups) == 0 {
		out.Policies, err = c.policyMappings(policies)
	}
	return out, err
}

func (c *call) groupMappings(names []string) (list []groupMapping, err error) {
	for _, name := range names {
		g, err := c.find(directory.Group, name)
		if err == nil {
			err = c.permitOn(g, "ListAttachedGroupPolicies")
		}
		if err != nil {
			return nil, err
		}
		if len(g.row.GetAttached()) == 0 {
			continue
		}
		policies, err := c.policiesOf(g)
		if err != nil {
			return nil, err
		}
		list = append(list, groupMapping{name, policies})
	}
	return list, nil
}

func (c *call) userMapping(name string) (m userMapping, err error) {
	p, err := c.find(directory.User, name)
	if err != nil {
		return m, err
	}
	if err := c.permitOn(p, "ListAttachedUserPolicies", "ListGroupsForUser"); err != nil || !p.exists() {
		return m, err
	}
	groups, err := c.groupsOf(p)
	if err != nil {
		return m, err
	}
	if m.Policies, err = c.policiesOf(p); err != nil {
		return m, err
	}
	m.User = name
	m.MemberOf, err = c.groupMappings(groups)
	return m, err
}

func (c *call) policyMappings(wanted []string) ([]*policyMapping, error) {
	byName := map[string]*policyMapping{}
	for _, sort := range []directory.Sort{directory.User, directory.Group} {
		all, err := c.all(sort)
		if err != nil {
			return nil, err
		}
		slices.SortFunc(all, func(a, b *principal) int { return strings.Compare(a.shown, b.shown) })
		for _, p := range all {
			if err := c.permitListed(p, "ListAttached"+p.word()+"Policies"); err != nil {
				return nil, err
			}
			policies, err := c.policiesOf(p)
			if err != nil {
				return nil, err
			}
			for _, name := range policies {
				if len(wanted) > 0 && !slices.Contains(wanted, name) {
					continue
				}
				m := cmp.Or(byName[name], &policyMapping{Policy: name})
				byName[name] = m
				if sort == directory.User {
					m.Users = append(m.Users, p.shown)
				} else {
					m.Groups = append(m.Groups, p.shown)
				}
			}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *policyMapping) int { return strings.Compare(a.Policy, b.Policy) }), nil
}
