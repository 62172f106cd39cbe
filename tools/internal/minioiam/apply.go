package minioiam

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar/tools/identity"
)

const (
	path = "/minio/"
	// rootPolicy is for the user that stands for MinIO's root and holds its service accounts.
	rootPolicy = "minio-root"
)

var errNameTaken = errors.New("the destination has its own of this name, which was kept")

// Totals count what is imported.
type Totals struct {
	Policies int `json:"policies"`
	Groups   int `json:"groups"`
	Users    int `json:"users"`
	Keys     int `json:"keys"`
}

type run struct {
	*Export
	Totals
	ctx    context.Context
	client *identity.Client
	root   string
	report func(item, reason string, failed bool)
	arns   map[string]string // of the policies that are imported
	broken map[string]bool   // groups that are not
}

// Apply makes the destination's users under /minio/ equal to the export. root is an access key that
// is MinIO's root user unless the export knows it. report receives each difference.
func (e *Export) Apply(ctx context.Context, c *identity.Client, root string, report func(item, reason string, failed bool)) (Totals, error) {
	r := &run{Export: e, ctx: ctx, client: c, report: report, arns: map[string]string{}, broken: map[string]bool{}}
	var before []string
	existing, err := c.ListUsers(ctx)
	if err != nil {
		return r.Totals, fmt.Errorf("cannot import users: %w", err)
	}
	for _, u := range existing.Users {
		if strings.Contains(u.ARN, ":user"+path) {
			before = append(before, u.Name)
		}
	}
	keys := r.keysByUser(root)
	for _, name := range slices.Sorted(maps.Keys(e.policies)) {
		r.count(&r.Policies, "policy "+name, r.importPolicy(name, e.policies[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(e.groups)) {
		r.broken[name] = !r.count(&r.Groups, "group "+name, r.importPrincipal("Group", name, e.groupPolicies[name].Policy))
	}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		err := r.importUser(name, keys[name])
		if !r.count(&r.Users, "user "+name, err) && slices.Contains(before, name) {
			r.deactivate(name, "its permissions could not be updated")
		}
	}
	for _, name := range before {
		if _, exported := keys[name]; !exported && (r.root != "" || !r.isRootUser(name)) {
			r.deactivate(name, "the export no longer has it")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.externalPolicies)) {
		report("user "+name, "users of LDAP and OpenID Connect are not imported: create a user or a role", true)
	}
	return r.Totals, ctx.Err()
}

func (r *run) count(total *int, item string, err error) bool {
	if err == nil {
		*total++
	} else if r.ctx.Err() == nil {
		r.report(item, err.Error(), true)
	}
	return err == nil
}

func (r *run) do(action string, into any, parameters ...string) error {
	return r.client.Do(r.ctx, action, into, parameters...)
}

func exists(err error) bool {
	e, ok := errors.AsType[*identity.Error](err)
	return ok && e.Code == "EntityAlreadyExists"
}

// isRootUser reports whether an earlier import created the user for MinIO's root.
func (r *run) isRootUser(name string) bool {
	return r.do("GetUserPolicy", nil, "UserName", name, "PolicyName", rootPolicy) == nil
}

func (r *run) translate(item string, doc []byte) (string, error) {
	text, notes, err := identityPolicy(doc)
	for _, note := range notes {
		r.report(item, note, false)
	}
	return text, err
}

// keysByUser returns the users with their own keys and those of their service accounts.
func (r *run) keysByUser(root string) map[string][]identity.ImportedKey {
	keys := map[string][]identity.ImportedKey{}
	for name, u := range r.users {
		keys[name] = []identity.ImportedKey{{ID: name, Secret: u.SecretKey, Inactive: u.Status != "enabled"}}
	}
	_, isUser := r.users[root]
	if _, isAccount := r.accounts[root]; !isUser && !isAccount {
		r.root = root
	}
	for _, id := range slices.Sorted(maps.Keys(r.accounts)) {
		a, item := r.accounts[id], "service account "+id
		parent, known := r.users[a.Parent]
		k := identity.ImportedKey{ID: id, Secret: a.SecretKey, Inactive: a.Status != "on" && a.Status != "enabled" || known && parent.Status != "enabled"}
		if a.Expiration.Unix() > 0 {
			k.Expires = a.Expiration
		}
		var err error
		if own, _ := parse(a.SessionPolicy); len(own) > 0 || a.Claims["sa-policy"] != "inherited-policy" {
			k.Policy, err = r.translate(item, a.SessionPolicy)
		}
		switch {
		case err != nil:
			r.report(item, err.Error(), true)
		case !known && (r.root == "" || a.Parent != r.root):
			r.report(item, fmt.Sprintf("its parent %s is not a user of MinIO itself; if that is the root user, import with its key", a.Parent), true)
		case !k.Expires.IsZero() && k.Expires.Before(time.Now()):
			r.report(item, "not imported, because it has expired", false)
		default:
			keys[a.Parent] = append(keys[a.Parent], k)
		}
	}
	return keys
}

func (r *run) importPolicy(name string, doc []byte) error {
	text, err := r.translate("policy "+name, doc)
	if err != nil {
		return err
	}
	var made struct {
		ARN string `xml:"CreatePolicyResult>Policy>Arn"`
	}
	err = r.do("CreatePolicy", &made, "PolicyName", name, "Path", path, "PolicyDocument", text)
	if exists(err) {
		made.ARN, err = r.updatePolicy(name, text)
	}
	if err == nil {
		r.arns[name] = made.ARN
	}
	return err
}

func (r *run) updatePolicy(name, text string) (arn string, err error) {
	old, err := r.client.ShowPolicy(r.ctx, name)
	switch {
	case err != nil:
		return "", err
	case !strings.HasSuffix(old.ARN, ":policy"+path+name):
		return "", errNameTaken
	case old.Document == text:
		return old.ARN, nil
	}
	if err := r.do("CreatePolicyVersion", nil, "PolicyArn", old.ARN, "PolicyDocument", text, "SetAsDefault", "true"); err != nil {
		return "", err
	}
	return old.ARN, r.do("DeletePolicyVersion", nil, "PolicyArn", old.ARN, "VersionId", old.Version)
}

// importPrincipal creates a user or group, and attaches exactly the named policies of the export.
func (r *run) importPrincipal(kind, name, policies string) error {
	var want []string
	for p := range strings.SplitSeq(policies, ",") {
		if p = strings.TrimSpace(p); r.policies[p] == nil { // MinIO ignores it too
			continue
		} else if r.arns[p] == "" {
			return fmt.Errorf("its policy %s was not imported", p)
		}
		want = append(want, r.arns[p])
	}
	var has struct {
		UserPath  string   `xml:"GetUserResult>User>Path"`
		GroupPath string   `xml:"GetGroupResult>Group>Path"`
		OfUser    []string `xml:"ListAttachedUserPoliciesResult>AttachedPolicies>member>PolicyArn"`
		OfGroup   []string `xml:"ListAttachedGroupPoliciesResult>AttachedPolicies>member>PolicyArn"`
	}
	if err := r.do("Create"+kind, nil, kind+"Name", name, "Path", path); exists(err) {
		if err := errors.Join(r.do("Get"+kind, &has, kind+"Name", name), r.do("ListAttached"+kind+"Policies", &has, kind+"Name", name)); err != nil {
			return err
		}
		if has.UserPath+has.GroupPath != path {
			return errNameTaken
		}
	} else if err != nil {
		return err
	}
	imported := slices.DeleteFunc(append(has.OfUser, has.OfGroup...), func(arn string) bool { return !strings.Contains(arn, ":policy"+path) })
	return r.synchronize(imported, want, "Attach"+kind+"Policy", "Detach"+kind+"Policy", kind+"Name", name, "PolicyArn")
}

// synchronize adds and removes what differs. The value follows the last parameter.
func (r *run) synchronize(has, want []string, add, remove string, parameters ...string) error {
	for _, value := range slices.Concat(want, has) {
		action := add
		if !slices.Contains(want, value) {
			action = remove
		} else if slices.Contains(has, value) {
			continue
		}
		if err := r.do(action, nil, append(slices.Clip(parameters), value)...); err != nil {
			return err
		}
	}
	return nil
}

// importUser creates the keys last, when all denials are in place.
func (r *run) importUser(name string, keys []identity.ImportedKey) error {
	var groups []string
	for group, g := range r.groups {
		if g.Status != "enabled" || !slices.Contains(g.Members, name) {
			continue
		} else if r.broken[group] {
			return fmt.Errorf("its group %s was not imported", group)
		}
		groups = append(groups, group)
	}
	if err := r.importPrincipal("User", name, r.userPolicies[name].Policy); err != nil {
		return err
	}
	if name == r.root {
		all := document(statement{Effect: "Allow", Action: list{"s3:*"}, Resource: list{"*"}})
		if err := r.do("PutUserPolicy", nil, "UserName", name, "PolicyName", rootPolicy, "PolicyDocument", string(all)); err != nil {
			return err
		}
	}
	var has struct {
		Groups []struct{ GroupName, Path string } `xml:"ListGroupsForUserResult>Groups>member"`
	}
	if err := r.do("ListGroupsForUser", &has, "UserName", name); err != nil {
		return err
	}
	var joined []string
	for _, g := range has.Groups {
		if g.Path == path {
			joined = append(joined, g.GroupName)
		}
	}
	if err := r.synchronize(joined, groups, "AddUserToGroup", "RemoveUserFromGroup", "UserName", name, "GroupName"); err != nil {
		return err
	}
	return r.importKeys(name, keys)
}

// importKeys never activates a key that is inactive at the destination.
func (r *run) importKeys(user string, keys []identity.ImportedKey) error {
	has, err := r.client.ListKeys(r.ctx, user)
	if err != nil {
		return err
	}
	status := map[string]string{}
	for _, k := range has.Keys {
		status[k.ID] = k.Status
	}
	for _, k := range keys {
		was := status[k.ID]
		delete(status, k.ID)
		if was == "Inactive" && !k.Inactive {
			k.Inactive = true
			r.report("access key "+k.ID, "it stays inactive, as it is at the destination", false)
		}
		_, err := r.client.ImportKey(r.ctx, user, k)
		if exists(err) && was != "" { // its secret, policy or expiration has changed
			if _, err = r.client.DeleteKey(r.ctx, user, k.ID); err == nil {
				_, err = r.client.ImportKey(r.ctx, user, k)
			}
		}
		if err != nil && was != "" || err == nil && k.Inactive {
			err = errors.Join(err, r.disable(user, k.ID))
		}
		r.count(&r.Keys, "access key "+k.ID, err)
	}
	for _, id := range slices.Sorted(maps.Keys(status)) {
		if status[id] == "Active" && strings.HasPrefix(id, "AKIA") {
			r.report("access key "+id, "it stays active although the export does not have it: delete it unless it was created here", false)
		} else if status[id] == "Active" {
			if err := r.disable(user, id); err != nil {
				return err
			}
			r.report("access key "+id, "deactivated, because the export does not have it", false)
		}
	}
	return nil
}

func (r *run) disable(user, id string) error {
	return r.do("UpdateAccessKey", nil, "UserName", user, "AccessKeyId", id, "Status", "Inactive")
}

// deactivate locks out a user of an earlier import.
func (r *run) deactivate(user, why string) {
	has, err := r.client.ListKeys(r.ctx, user)
	for i := 0; err == nil && i < len(has.Keys); i++ {
		err = r.disable(user, has.Keys[i].ID)
	}
	if err != nil {
		r.report("user "+user, why+", and its keys could not be deactivated: "+err.Error(), true)
	} else {
		r.report("user "+user, "its keys are inactive, because "+why, false)
	}
}
