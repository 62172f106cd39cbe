package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store/row"
)

type countedRows struct {
	meta.Store
	commits, recorded int
}

func (m *countedRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	m.commits++
	if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindAudit }) {
		m.recorded++
	}
	return m.Store.Commit(ctx, shard, txn)
}

// The phases give each changing action what it needs to succeed.
func TestEveryActionIsAudited(t *testing.T) {
	issuer := httptest.NewServer(http.NotFoundHandler())
	defer issuer.Close()
	h, rows := start(t, issuer.URL), &countedRows{Store: metatest.NewModel()}
	h.directory = directory.New(rows, h.directory.Static, directory.Options{})
	root := h.root(t)
	h.must(t, root, "GetSessionToken") // stores the session secret
	const account = "arn:aws:iam::" + iam.RootID
	const trust = `{"Statement":{"Effect":"Allow","Principal":{"AWS":"` + account + `:root"},"Action":"sts:AssumeRole"}}`
	values := map[string]string{"PolicyDocument": `{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}`, "AssumeRolePolicyDocument": trust,
		"PolicyName": "x", "PermissionsBoundary": account + ":policy/x", "Url": issuer.URL, "Status": "Inactive", "UserName": "xx",
		"AccessKeyId": "imported", "SecretAccessKey": "a long secret", "VersionId": "v1", "OpenIDConnectProviderArn": providerARN(root.who.Account, issuer.URL)}
	ask := func(a *action) error {
		form := url.Values{"Action": {a.name}}
		for pair := range slices.Chunk(a.sample(), 2) {
			form.Set(pair[0], pair[1])
			if values[pair[0]] != "" {
				form.Set(pair[0], values[pair[0]])
			}
		}
		if a.name == "ImportAccessKey" { // only a restoration needs none
			form.Set("SecretAccessKey", values["SecretAccessKey"])
		}
		switch {
		case strings.Contains(a.name, "AccessKey"):
			form.Set("UserName", "keys")
		case a.name == "UpdateAssumeRolePolicy":
			form.Set("PolicyDocument", trust)
		case a.name == "DeletePolicyVersion":
			form.Set("VersionId", "v2")
		case a.name == "UpdateOpenIDConnectProviderThumbprint":
			form.Set("ThumbprintList.member.1", strings.Repeat("a", 40))
		}
		audited := false
		rows.commits, rows.recorded = 0, 0
		r := &Request{Form: []byte(form.Encode()), Sender: root.who, AccessKey: root.key, Service: a.service(),
			Value: func(string) []string { return nil }, Admitted: func() {},
			BeginChange: func(action string, _ map[string]string) (*audit.Change, error) {
				audited = true
				return audit.NewChange(audit.Record{Action: action}), nil
			}}
		_, err := h.Answer(t.Context(), r)
		if rows.recorded != min(rows.commits, 1) || a.sts && audited == (a.name == "GetCallerIdentity") {
			t.Errorf("%s: audited %v, and %d of %d transactions have a record", a.name, audited, rows.recorded, rows.commits)
		}
		if !audited || a.sts {
			return nil
		}
		return err
	}
	h.must(t, root, "CreateUser", "UserName", "keys")
	phaseOf := func(name string) int {
		switch {
		case strings.HasPrefix(name, "Create"), strings.HasPrefix(name, "Import"):
			return 0
		case slices.Contains([]string{"DeleteUser", "DeleteGroup", "DeleteRole", "DeletePolicy", "DeleteOpenIDConnectProvider"}, name):
			return 3
		case strings.HasPrefix(name, "De"), strings.HasPrefix(name, "Remove"):
			return 2
		}
		return 1
	}
	for phase := range 4 {
		var again []*action
		for name, a := range actions {
			if phaseOf(name) == phase && ask(a) != nil {
				again = append(again, a)
			}
		}
		for _, a := range again {
			if err := ask(a); err != nil {
				t.Errorf("%s: %v", a.name, err)
			}
		}
	}
}
