package api

import (
	"maps"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// action is one line of the table of IAM's and STS's operations.
type action struct {
	name string
	sts  bool
	// params are the parameters that it accepts; ! marks the required ones, # stands for the numbers in
	// lists.
	params string
	// anonymous says that it needs no credentials. free says that it needs no permission, because it
	// decides by itself who is allowed.
	anonymous, free bool
	// on returns the resource that policies are evaluated for.
	on    func(*query) (subject, error)
	serve func(*query, *s3.Writer) error
}

// service is the one whose action it is, as signatures and policies name it.
func (a *action) service() string {
	if a.sts {
		return "sts"
	}
	return "iam"
}

// need is the permission that it needs.
func (a *action) need() string { return a.service() + ":" + a.name }

// audited reports whether the action belongs in the audit log. A new one does, unless it is named as a read.
func (a *action) audited() bool {
	return a.name == "GetSessionToken" || !strings.HasPrefix(a.name, "Get") && !strings.HasPrefix(a.name, "List") && !strings.HasPrefix(a.name, "Simulate")
}

// version is that of the service's API.
func (a *action) version() string {
	if a.sts {
		return "2011-06-15"
	}
	return "2010-05-08"
}

// namespace is that of its documents.
func (a *action) namespace() string {
	return "https://" + a.service() + ".amazonaws.com/doc/" + a.version() + "/"
}

// actions is the whole surface of IAM and STS, by name. A test walks it and proves that every line rejects
// a sender without the permission.
var actions = func() map[string]*action {
	m := map[string]*action{}
	for _, list := range [][]action{userActions, groupActions, roleActions, policyActions, providerActions, stsActions,
		principalActions(directory.User), principalActions(directory.Group), principalActions(directory.Role)} {
		for i := range list {
			a := &list[i]
			if m[a.name] != nil || a.serve == nil || a.on == nil && !a.free {
				panic("iam/api: action " + a.name + " is there twice, or says not what it is about")
			}
			m[a.name] = a
		}
	}
	return m
}()

var userActions = []action{
	{name: "CreateUser", params: "UserName! Path PermissionsBoundary Origin Note", on: onNew(directory.User), serve: createPrincipal(directory.User)},
	{name: "GetUser", params: "UserName", on: onSelf, serve: getUser},
	{name: "ListUsers", params: "PathPrefix Marker MaxItems RequireOrigin", on: onAll("user"), serve: listPrincipals(directory.User)},
	{name: "UpdateUser", params: "UserName! NewUserName NewPath Origin Note", on: onRenamed(directory.User), serve: rename(directory.User)},
	{name: "DeleteUser", params: "UserName!", on: onThe(directory.User), serve: deletePrincipal(directory.User)},
	{name: "ListGroupsForUser", params: "UserName! Marker MaxItems", on: onThe(directory.User), serve: listNames(directory.User, "Groups", (*directory.Principal).GetGroups, writeGroup)},
	{name: "CreateAccessKey", params: "UserName", on: onSelf, serve: forUser(createAccessKey)},
	{name: "ImportAccessKey", params: "UserName AccessKeyId! SecretAccessKey Status PolicyDocument Expiration Origin Replace From KeepUntil Restore", on: onSelf, serve: forUser(importAccessKey)},
	{name: "ListAccessKeys", params: "UserName Marker MaxItems AccessKeyId SecretAccessKey", on: onSelf, serve: forUser(listAccessKeys)},
	{name: "UpdateAccessKey", params: "UserName AccessKeyId! Status! Origin", on: onSelf, serve: forUser(updateAccessKey)},
	{name: "DeleteAccessKey", params: "UserName AccessKeyId! Moves", on: onSelf, serve: forUser(deleteAccessKey)},
}

var groupActions = []action{
	{name: "CreateGroup", params: "GroupName! Path Origin Note", on: onNew(directory.Group), serve: createPrincipal(directory.Group)},
	{name: "GetGroup", params: "GroupName! Marker MaxItems", on: onThe(directory.Group), serve: getGroup},
	{name: "ListGroups", params: "PathPrefix Marker MaxItems RequireOrigin", on: onAll("group"), serve: listPrincipals(directory.Group)},
	{name: "UpdateGroup", params: "GroupName! NewGroupName NewPath Origin Note", on: onRenamed(directory.Group), serve: rename(directory.Group)},
	{name: "DeleteGroup", params: "GroupName!", on: onThe(directory.Group), serve: deletePrincipal(directory.Group)},
	{name: "AddUserToGroup", params: "GroupName! UserName!", on: onThe(directory.Group), serve: func(q *query, _ *s3.Writer) error {
		return q.directory.Join(q.ctx, q.account, q.get("UserName"), q.get("GroupName"))
	}},
	{name: "RemoveUserFromGroup", params: "GroupName! UserName!", on: onThe(directory.Group), serve: func(q *query, _ *s3.Writer) error {
		return q.directory.Leave(q.ctx, q.account, q.get("UserName"), q.get("GroupName"))
	}},
}

var roleActions = []action{
	{name: "CreateRole", params: "RoleName! AssumeRolePolicyDocument! Path Description MaxSessionDuration PermissionsBoundary", on: onNew(directory.Role), serve: createPrincipal(directory.Role)},
	{name: "GetRole", params: "RoleName!", on: onThe(directory.Role), serve: getRole},
	{name: "ListRoles", params: "PathPrefix Marker MaxItems", on: onAll("role"), serve: listPrincipals(directory.Role)},
	{name: "UpdateRole", params: "RoleName! Description MaxSessionDuration", on: onThe(directory.Role), serve: updateRole},
	{name: "UpdateAssumeRolePolicy", params: "RoleName! PolicyDocument!", on: onThe(directory.Role), serve: func(q *query, _ *s3.Writer) error {
		return q.directory.SetTrust(q.ctx, q.account, q.get("RoleName"), q.get("PolicyDocument"))
	}},
	{name: "DeleteRole", params: "RoleName!", on: onThe(directory.Role), serve: deletePrincipal(directory.Role)},
	{name: "ListInstanceProfilesForRole", params: "RoleName! Marker MaxItems", on: onThe(directory.Role), serve: func(_ *query, w *s3.Writer) error {
		w.Raw("InstanceProfiles", "") // there are none; programs look before they delete a role
		truncated(w, "")
		return nil
	}},
}

var policyActions = []action{
	{name: "CreatePolicy", params: "PolicyName! PolicyDocument! Path Description Origin Note", on: onNewPolicy, serve: createPolicy},
	{name: "GetPolicy", params: "PolicyArn!", on: onPolicy, serve: getPolicy},
	{name: "ListPolicies", params: "Scope OnlyAttached PathPrefix PolicyUsageFilter Marker MaxItems RequireMinIO RequireOrigin", on: onAll("policy"), serve: listPolicies},
	{name: "DeletePolicy", params: "PolicyArn!", on: onPolicy, serve: func(q *query, _ *s3.Writer) error {
		return q.directory.DeletePolicy(q.ctx, q.account, q.get("PolicyArn"))
	}},
	{name: "CreatePolicyVersion", params: "PolicyArn! PolicyDocument! SetAsDefault", on: onPolicy, serve: createPolicyVersion},
	{name: "GetPolicyVersion", params: "PolicyArn! VersionId!", on: onPolicy, serve: getPolicyVersion},
	{name: "ListPolicyVersions", params: "PolicyArn! Marker MaxItems", on: onPolicy, serve: listPolicyVersions},
	{name: "SetDefaultPolicyVersion", params: "PolicyArn! VersionId! Origin Note", on: onMarkedPolicy, serve: setDefaultPolicyVersion},
	{name: "DeletePolicyVersion", params: "PolicyArn! VersionId!", on: onPolicy, serve: onVersion((*directory.Directory).DeleteVersion)},
}

var providerActions = []action{
	{name: "CreateOpenIDConnectProvider", params: "Url! ClientIDList.member.# ThumbprintList.member.#", on: onNewProvider, serve: createProvider},
	{name: "GetOpenIDConnectProvider", params: "OpenIDConnectProviderArn!", on: onProvider, serve: getProvider},
	{name: "ListOpenIDConnectProviders", params: "", on: onAll("oidc-provider"), serve: listProviders},
	{name: "DeleteOpenIDConnectProvider", params: "OpenIDConnectProviderArn!", on: onProvider, serve: deleteProvider},
	{name: "UpdateOpenIDConnectProviderThumbprint", params: "OpenIDConnectProviderArn! ThumbprintList.member.#", on: onProvider, serve: updateThumbprints},
	{name: "AddClientIDToOpenIDConnectProvider", params: "OpenIDConnectProviderArn! ClientID!", on: onProvider, serve: changeAudiences(true)},
	{name: "RemoveClientIDFromOpenIDConnectProvider", params: "OpenIDConnectProviderArn! ClientID!", on: onProvider, serve: changeAudiences(false)},
}

// word is how a sort stands in the names of actions and parameters.
func word(s directory.Sort) string {
	return map[directory.Sort]string{directory.User: "User", directory.Group: "Group", directory.Role: "Role"}[s]
}

// principalActions are those that users, groups and roles have alike.
func principalActions(s directory.Sort) []action {
	name := word(s) + "Name"
	of := func(q *query) string { return q.get(name) }
	list := []action{
		{name: "Put" + word(s) + "Policy", params: name + "! PolicyName! PolicyDocument!", on: onThe(s), serve: func(q *query, _ *s3.Writer) error {
			return q.directory.PutInline(q.ctx, q.account, s, of(q), q.get("PolicyName"), q.get("PolicyDocument"))
		}},
		{name: "Get" + word(s) + "Policy", params: name + "! PolicyName!", on: onThe(s), serve: func(q *query, w *s3.Writer) error {
			text, err := q.directory.Inline(q.ctx, q.account, s, of(q), q.get("PolicyName"))
			w.Text(name, of(q))
			w.Text("PolicyName", q.get("PolicyName"))
			w.Raw("PolicyDocument", escapedDocument(text))
			return err
		}},
		{name: "Delete" + word(s) + "Policy", params: name + "! PolicyName!", on: onThe(s), serve: func(q *query, _ *s3.Writer) error {
			return q.directory.DeleteInline(q.ctx, q.account, s, of(q), q.get("PolicyName"))
		}},
		{name: "List" + word(s) + "Policies", params: name + "! Marker MaxItems", on: onThe(s), serve: listNames(s, "PolicyNames", inlineNames, writeName)},
		{name: "Attach" + word(s) + "Policy", params: name + "! PolicyArn!", on: onAttachment(s), serve: func(q *query, _ *s3.Writer) error {
			return q.directory.Attach(q.ctx, q.account, s, of(q), q.get("PolicyArn"))
		}},
		{name: "Detach" + word(s) + "Policy", params: name + "! PolicyArn!", on: onAttachment(s), serve: func(q *query, _ *s3.Writer) error {
			return q.directory.Detach(q.ctx, q.account, s, of(q), q.get("PolicyArn"))
		}},
		{name: "ListAttached" + word(s) + "Policies", params: name + "! PathPrefix Marker MaxItems", on: onThe(s), serve: listNames(s, "AttachedPolicies", (*directory.Principal).GetAttached, writeAttached)},
	}
	if s == directory.Group {
		return list
	}
	return append(list,
		action{name: "Put" + word(s) + "PermissionsBoundary", params: name + "! PermissionsBoundary!", on: onThe(s), serve: func(q *query, _ *s3.Writer) error {
			return q.directory.SetBoundary(q.ctx, q.account, s, of(q), q.get("PermissionsBoundary"))
		}},
		action{name: "Delete" + word(s) + "PermissionsBoundary", params: name + "!", on: onThe(s), serve: func(q *query, _ *s3.Writer) error {
			return q.directory.SetBoundary(q.ctx, q.account, s, of(q), "")
		}})
}

const boundaryKey = "iam:permissionsboundary"

// onNew returns the subject of an action that creates a principal.
func onNew(s directory.Sort) func(*query) (subject, error) {
	return func(q *query) (subject, error) {
		on := subject{arn: iam.ARN(q.account, s.String(), q.or("Path", "/"), q.get(word(s)+"Name"))}
		if b := q.get("PermissionsBoundary"); b != "" {
			on.values = map[string][]string{boundaryKey: {b}}
		}
		return on, nil
	}
}

// onAll returns the subject of an action on all entities of a kind.
func onAll(kind string) func(*query) (subject, error) {
	return func(q *query) (subject, error) {
		return subject{arn: iam.ARN(q.account, kind, q.or("PathPrefix", "/"), "")}, nil
	}
}

// onThe returns the subject of an action on a principal, which need not exist.
func onThe(s directory.Sort) func(*query) (subject, error) {
	return func(q *query) (subject, error) { return q.principalSubject(s, q.get(word(s)+"Name")) }
}

// principalSubject returns the subject for the principal with a name. Its permissions boundary, or the one
// that it is to get, is a condition key.
func (q *query) principalSubject(s directory.Sort, name string) (on subject, err error) {
	on.arn = iam.ARN(q.account, s.String(), "/", name)
	p, err := q.directory.Get(q.ctx, q.account, s, name)
	if s3.Classify(err) != nil && s3.Classify(err).Code == s3.NoSuchEntity {
		return q.asPlanned(on, s, name), nil // the handler says so to those who may know
	}
	if err != nil {
		return on, err
	}
	on.arn = iam.ARN(q.account, s.String(), p.Path, p.Name)
	bound := q.get("PermissionsBoundary")
	if bound == "" && p.Boundary != "" {
		if bound, err = q.directory.PolicyARN(q.ctx, q.account, p.Boundary); err != nil {
			return on, err
		}
	}
	if bound != "" {
		on.values = map[string][]string{boundaryKey: {bound}}
	}
	planned := q.asPlanned(on, s, name)
	return planned, q.demandPlan(s, on, planned)
}

// onRenamed returns the subject for the present name. It checks the permission for the new name at once.
func onRenamed(s directory.Sort) func(*query) (subject, error) {
	return func(q *query) (subject, error) {
		name := q.get(word(s) + "Name")
		on, err := q.principalSubject(s, name)
		if err != nil {
			return on, err
		}
		path := strings.TrimSuffix(strings.TrimPrefix(on.arn, iam.ARN(q.account, s.String(), "", "")), name)
		target := subject{arn: iam.ARN(q.account, s.String(), q.or("NewPath", path), q.or("New"+word(s)+"Name", name)), values: on.values}
		if target.arn != on.arn {
			err = q.demandOn(q.action.need(), target)
		}
		if err == nil {
			err = q.demandForMark("iam:Create"+word(s), on)
		}
		return on, err
	}
}

// onAttachment returns the subject for a principal, with the policy as a condition key.
func onAttachment(s directory.Sort) func(*query) (subject, error) {
	return func(q *query) (subject, error) {
		on, err := q.principalSubject(s, q.get(word(s)+"Name"))
		values := map[string][]string{"iam:policyarn": {q.get("PolicyArn")}}
		maps.Copy(values, on.values)
		on.values = values
		return on, err
	}
}

// onSelf returns the subject for the named user, or else for the sender.
func onSelf(q *query) (subject, error) {
	name := q.selfName()
	if name == "" {
		return subject{arn: q.Sender.ARN}, nil
	}
	return q.principalSubject(directory.User, name)
}

func onNewPolicy(q *query) (subject, error) {
	return subject{arn: iam.ARN(q.account, "policy", q.or("Path", "/"), q.get("PolicyName"))}, nil
}

func onPolicy(q *query) (subject, error) {
	return subject{arn: q.get("PolicyArn")}, nil
}

func onMarkedPolicy(q *query) (subject, error) {
	on := subject{arn: q.get("PolicyArn")}
	return on, q.demandForMark("iam:CreatePolicy", on)
}

// demandForMark leaves the change of a mark to those who could create the entity with it. Otherwise
// a user who may edit itself could escape the program that revokes its access.
func (q *query) demandForMark(create string, on subject) error {
	if q.mark() == (directory.Mark{}) {
		return nil
	}
	return q.demandOn(create, on)
}

func onNewProvider(q *query) (subject, error) {
	return subject{arn: providerARN(q.account, q.get("Url"))}, nil
}

func onProvider(q *query) (subject, error) {
	return subject{arn: q.get("OpenIDConnectProviderArn")}, nil
}
