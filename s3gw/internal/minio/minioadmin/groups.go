package minioadmin

import (
	"slices"
	"strings"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// updateGroupMembers adds members, and creates the group for that. Or it removes members, and without any the group.
func updateGroupMembers(c *call) (any, error) {
	var body struct {
		Group    string
		Members  []string
		IsRemove bool
	}
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	actions := []string{"AddUserToGroup"}
	if body.IsRemove {
		c.adminAction, actions[0] = "admin:RemoveUserFromGroup", "RemoveUserFromGroup"
		c.revoking()
	}
	if body.IsRemove && len(body.Members) == 0 {
		actions[0] = "DeleteGroup"
	}
	c.record(body.Group, "Change", actions[0], "Members", strings.Join(body.Members, ","))
	g, err := c.find(directory.Group, body.Group)
	switch {
	case err != nil:
	case body.IsRemove:
		err = c.confirmGone(c.demand(g, actions...))
	case g.exists():
		err = c.demand(g, actions...)
	default:
		if err = c.permitOn(g, append(actions, "CreateGroup")...); err == nil {
			err = checkName("group", body.Group)
		}
	}
	if err != nil {
		return nil, err
	}
	members, err := c.existingUsers(body.Members)
	switch {
	case err != nil:
		return nil, err
	case !body.IsRemove:
		return nil, c.addMembers(g, members)
	case len(members) == 0:
		return nil, c.removeGroup(g)
	}
	var unsaved error
	for _, p := range members {
		err := c.Directory.Leave(c.ctx, c.account, p.name, g.name)
		if is(err, s3.NoSuchEntity) {
			err = c.Directory.ConfirmSaved(c.ctx)
		}
		if meta.IsUnsaved(err) { // the others must lose their access too
			unsaved = err
		} else if err != nil {
			return nil, err
		}
	}
	return nil, unsaved
}

func (c *call) existingUsers(names []string) (users []*principal, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		p, err := c.find(directory.User, name)
		if err != nil {
			return nil, err
		}
		if !p.exists() {
			return nil, errNoSuch(directory.User, name)
		}
		users = append(users, p)
	}
	return users, nil
}

func (c *call) addMembers(g *principal, members []*principal) error {
	if g.row == nil {
		if err := c.create(g); err != nil {
			return err
		}
	}
	for _, p := range members {
		if err := c.Directory.Join(c.ctx, c.account, p.name, g.name); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) removeGroup(g *principal) error {
	if err := c.permitUnlinking(g); err != nil {
		return err
	}
	err := c.Directory.DeleteWithPolicies(c.ctx, c.account, directory.Group, g.name)
	if is(err, s3.DeleteConflict) {
		return coded(s3.InvalidRequest, "XMinioAdminGroupNotEmpty", "The group %q is not empty. Remove its members first.", g.shown)
	}
	return err
}

func listGroups(c *call) (any, error) {
	groups, err := c.all(directory.Group)
	names := []string{}
	for _, g := range groups {
		names = append(names, g.shown)
	}
	return names, err
}

type groupInfo struct {
	Name      string    `json:"name"`
	Status    string    `json:"status"`
	Members   []string  `json:"members"`
	Policy    string    `json:"policy"`
	UpdatedAt time.Time `json:"updatedAt"`
}

func getGroup(c *call) (any, error) {
	g, err := c.find(directory.Group, c.Query.Value("group"))
	if err != nil {
		return nil, err
	}
	if err := c.demand(g, "GetGroup", "ListAttachedGroupPolicies"); err != nil {
		return nil, err
	}
	policies, err := c.policiesOf(g)
	if err != nil {
		return nil, err
	}
	info := groupInfo{Name: g.shown, Policy: strings.Join(policies, ","), UpdatedAt: g.created()}
	if info.Status, err = c.status(g); err != nil {
		return nil, err
	}
	info.Members, err = c.membersOf(g)
	return info, err
}

func (c *call) membersOf(g *principal) (names []string, err error) {
	names = []string{}
	for marker := ""; ; {
		var page []*directory.Principal
		if page, marker, err = c.Directory.Members(c.ctx, c.account, g.name, marker, directory.ListMax); err != nil {
			return nil, err
		}
		for _, row := range page {
			p, err := c.principalOf(directory.User, row)
			if err != nil {
				return nil, err
			}
			names = append(names, p.shown)
		}
		if marker == "" {
			slices.Sort(names)
			return names, nil
		}
	}
}

func setGroupStatus(c *call) (any, error) {
	return nil, c.setStatus(directory.Group, c.Query.Value("group"))
}
