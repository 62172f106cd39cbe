package miniomc

// The policies of users and groups.

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
)

func createPolicy(s *session, v *server) error {
	name := s.Operands[1]
	doc, err := s.readJSON(s.Operands[2])
	if err != nil {
		return err
	}
	if err := v.admin(http.MethodPut, "add-canned-policy", query("name", name), doc, nil); err != nil {
		return err
	}
	return s.report(fields{"policy": name}, "Created policy `%s` successfully.", name)
}

func listPolicies(s *session, v *server) error {
	var policies fields
	if err := v.admin(http.MethodGet, "list-canned-policies", nil, nil, &policies); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(policies)) {
		if err := s.report(fields{"policy": name}, "%s", name); err != nil {
			return err
		}
	}
	return nil
}

func showPolicy(s *session, v *server) error {
	var info json.RawMessage
	if err := v.admin(http.MethodGet, "info-canned-policy", query("name", s.Operands[1], "v", "2"), nil, &info); err != nil {
		return err
	}
	text, _ := json.Marshal(info) // it was decoded
	return s.reportText(fields{"policy": s.Operands[1], "policyInfo": info}, string(ui.EscapeJSON(text)))
}

func removePolicy(s *session, v *server) error {
	name := s.Operands[1]
	if err := v.admin(http.MethodDelete, "remove-canned-policy", query("name", name), nil, nil); err != nil {
		return err
	}
	return s.report(fields{"policy": name}, "Removed policy `%s` successfully.", name)
}

func attachPolicies(s *session, v *server) error {
	if s.Has("user") == s.Has("group") {
		return errors.New("want either --user or --group")
	}
	kind := "user"
	if s.Has("group") {
		kind = "group"
	}
	return s.associate(v, s.verb, kind, s.Value(kind), s.Operands[1:])
}

// associate attaches or detaches policies. It succeeds if there is nothing to change.
func (s *session) associate(v *server, verb, kind, name string, policies []string) error {
	err := v.admin(http.MethodPost, "idp/builtin/policy/"+verb, nil, sealed{"policies": policies, kind: name}, nil)
	if err != nil && s3client.CodeOf(err) != "XMinioAdminPolicyChangeAlreadyApplied" {
		return err
	}
	words := map[string]string{"attach": "To", "detach": "From", "user": "User", "group": "Group"}
	return s.report(fields{"policies" + done[verb]: policies, kind: name}, "%s Policies: %v\n%s %s: %s", done[verb], policies, words[verb], words[kind], name)
}

// setPolicies has the commands of older releases: set replaces the policies, and update adds to them.
func setPolicies(s *session, v *server) error {
	policies := s.Operands[1]
	kind, name, _ := strings.Cut(s.Operands[2], "=")
	switch {
	case kind != "user" && kind != "group":
		return fmt.Errorf("%q: want user=NAME or group=NAME", s.Operands[2])
	case s.verb == "update":
		return s.associate(v, "attach", kind, name, strings.Split(policies, ","))
	case s.verb == "unset":
		return s.associate(v, "detach", kind, name, strings.Split(policies, ","))
	}
	q := query("policyName", policies, "userOrGroup", name, "isGroup", strconv.FormatBool(kind == "group"))
	if err := v.admin(http.MethodPut, "set-user-or-group-policy", q, nil, nil); err != nil {
		return err
	}
	return s.report(fields{"policy": policies, "userOrGroup": name}, "Policy `%s` is set on %s `%s`", policies, kind, name)
}

func listEntities(s *session, v *server) error {
	var raw json.RawMessage
	q := url.Values{"user": s.Values("user"), "group": s.Values("group"), "policy": s.Values("policy")}
	if err := v.admin(http.MethodGet, "idp/builtin/policy-entities", q, nil, &raw); err != nil {
		return err
	}
	var all struct {
		UserMappings, GroupMappings, PolicyMappings []struct {
			User, Group, Policy     string
			Users, Groups, Policies []string
		}
	}
	if err := json.Unmarshal(raw, &all); err != nil {
		return err
	}
	var lines []string
	for _, m := range slices.Concat(all.UserMappings, all.GroupMappings, all.PolicyMappings) {
		lines = append(lines, s.sprintf("%s:", cmp.Or(m.User, m.Group, m.Policy)))
		for _, name := range slices.Concat(m.Policies, m.Users, m.Groups) {
			lines = append(lines, s.sprintf("  %s", name))
		}
	}
	return s.reportText(fields{"result": raw}, strings.Join(lines, "\n"))
}
