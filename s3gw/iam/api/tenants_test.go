package api

import (
	"slices"
	"strings"
	"testing"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
)

// Each action gets the names and ARNs of another account's identities, from a new tenant's root.
func TestForeignAccountGetsNothingFromAnyAction(t *testing.T) {
	const all = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`
	h := start(t)
	h.user(t, "xx", all)
	h.must(t, h.root(t), "CreateGroup", "GroupName", "xx")
	h.must(t, h.root(t), "CreatePolicy", "PolicyName", "x", "PolicyDocument", all)
	for _, role := range []string{"x", "xx"} {
		h.must(t, h.root(t), "CreateRole", "RoleName", role, "AssumeRolePolicyDocument",
			`{"Statement":{"Effect":"Allow","Principal":{"AWS":"`+iam.RootID+`"},"Action":"sts:AssumeRole"}}`)
	}
	state := func() (all string) {
		for _, list := range []string{"ListUsers", "ListGroups", "ListRoles", "ListPolicies"} {
			all += h.must(t, h.root(t), list)
		}
		return all + h.must(t, h.root(t), "ListAccessKeys", "UserName", "xx")
	}
	before := state()
	for name, a := range actions {
		tenant := &directory.Tenant{Name: strings.ToLower(name)}
		if _, err := h.directory.CreateTenant(t.Context(), tenant); err != nil {
			t.Fatal(err)
		}
		params := a.sample()
		if slices.Contains(strings.Fields(a.params), "UserName") {
			params = append(params, "UserName", "xx")
		}
		doc, err := h.ask(t, h.holder(t, tenant.RootKeys[0], ""), name, params...)
		own := params == nil || strings.HasPrefix(name, "Create") && strings.Contains(doc, tenant.Id)
		own = own || strings.Contains(doc, "<InstanceProfiles></InstanceProfiles>") // the same for any name
		if err == nil && (!own || strings.Contains(doc, iam.RootID)) {
			t.Errorf("%s: %s", name, doc)
		}
	}
	if after := state(); after != before {
		t.Errorf("the other account has changed:\n%s\n%s", before, after)
	}
	t.Logf("%d actions", len(actions))
}
