package miniomc

// Users and groups.

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"ashlar"
)

// done has the word that reports each verb.
var done = map[string]string{"enable": "Enabled", "disable": "Disabled", "edit": "Edited", "attach": "Attached", "detach": "Detached"}

type user struct {
	PolicyName, Status string
	MemberOf           []string
}

func (u user) fields(name string) fields {
	var groups []fields
	for _, group := range u.MemberOf {
		groups = append(groups, fields{"name": group})
	}
	return withoutEmpty(fields{"accessKey": name, "policyName": u.PolicyName, "userStatus": u.Status, "memberOf": groups})
}

func addUser(s *session, v *server) error {
	name, secret, err := s.keyPair(1)
	if err != nil {
		return err
	}
	if err := v.admin(http.MethodPut, "add-user", query("accessKey", name), sealed{"secretKey": secret, "status": "enabled"}, nil); err != nil {
		return err
	}
	return s.report(fields{"accessKey": name, "secretKey": secret, "userStatus": "enabled"}, "Added user `%s` successfully.", name)
}

func listUsers(s *session, v *server) error {
	var users map[string]user
	if err := v.admin(http.MethodGet, "list-users", nil, nil, &users); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		u := users[name]
		if err := s.report(u.fields(name), "%-9s  %-20s  %-20s", u.Status, name, u.PolicyName); err != nil {
			return err
		}
	}
	return nil
}

func showUser(s *session, v *server) error {
	var u user
	name := s.Operands[1]
	if err := v.admin(http.MethodGet, "user-info", query("accessKey", name), nil, &u); err != nil {
		return err
	}
	return s.report(u.fields(name), "AccessKey: %s\nStatus: %s\nPolicyName: %s\nMemberOf: %v", name, u.Status, u.PolicyName, u.MemberOf)
}

func setUserStatus(s *session, v *server) error {
	name := s.Operands[1]
	if err := v.admin(http.MethodPut, "set-user-status", query("accessKey", name, "status", s.verb+"d"), nil, nil); err != nil {
		return err
	}
	return s.report(fields{"accessKey": name}, "%s user `%s` successfully.", done[s.verb], name)
}

func removeUser(s *session, v *server) error {
	name := s.Operands[1]
	if err := v.admin(http.MethodDelete, "remove-user", query("accessKey", name), nil, nil); err != nil {
		return err
	}
	return s.report(fields{"accessKey": name}, "Removed user `%s` successfully.", name)
}

func changeMembers(s *session, v *server) error {
	group, members := s.Operands[1], s.Operands[2:]
	if err := v.admin(http.MethodPut, "update-group-members", nil, fields{"group": group, "members": members, "isRemove": s.verb == "remove"}, nil); err != nil {
		return err
	}
	result := withoutEmpty(fields{"groupName": group, "members": members})
	switch {
	case s.verb == "add":
		return s.report(result, "Added members `%s` to group `%s` successfully.", strings.Join(members, ","), group)
	case len(members) > 0:
		return s.report(result, "Removed members {%s} from group %s successfully.", strings.Join(members, ","), group)
	}
	return s.report(result, "Removed group %s successfully.", group)
}

func listGroups(s *session, v *server) error {
	var groups []string
	if err := v.admin(http.MethodGet, "groups", nil, nil, &groups); err != nil {
		return err
	}
	var lines []string
	for _, name := range groups {
		lines = append(lines, s.sprintf("%s", name))
	}
	return s.reportText(withoutEmpty(fields{"groups": groups}), strings.Join(lines, "\n"))
}

func showGroup(s *session, v *server) error {
	var g struct {
		Name, Status, Policy string
		Members              []string
	}
	if err := v.admin(http.MethodGet, "group", query("group", s.Operands[1]), nil, &g); err != nil {
		return err
	}
	return s.report(withoutEmpty(fields{"groupName": g.Name, "groupStatus": g.Status, "groupPolicy": g.Policy, "members": g.Members}),
		"Group: %s\nStatus: %s\nPolicy: %s\nMembers: %s", g.Name, g.Status, g.Policy, strings.Join(g.Members, ","))
}

func setGroupStatus(s *session, v *server) error {
	name := s.Operands[1]
	if err := v.admin(http.MethodPut, "set-group-status", query("group", name, "status", s.verb+"d"), nil, nil); err != nil {
		return err
	}
	return s.report(fields{"groupName": name, "groupStatus": s.verb + "d"}, "%s group `%s` successfully.", done[s.verb], name)
}

// exportIdentities saves what `ashlar import --iam` reads. Only MinIO serves it.
func exportIdentities(s *session, v *server) error {
	archive, err := v.read(adminCall(http.MethodGet, "export-iam", nil))
	if err != nil {
		return err
	}
	file := cmp.Or(s.Value("output"), v.alias+"-iam-info.zip")
	if err := ashlar.WriteFile(s.Path(file), archive, 0o600); err != nil {
		return err
	}
	return s.report(fields{"file": file}, "The users, policies and access keys are saved in %s.", file)
}
