package api

import (
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/standby/writegate"
)

// Each action is sent to two equal directories, one of which is a standby's. What succeeds at the
// primary succeeds there too if it only reads, and is rejected otherwise.
func TestEveryActionAtAStandby(t *testing.T) {
	const allows = `{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}`
	const trust = `{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"*"}}}`
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "AKIDROOT", SecretKey: "secret"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	ask := func(name string, a *action, standby bool) string {
		rows := metatest.NewModel()
		h := &house{Server: New(directory.New(rows, accounts, directory.Options{}), nil, time.Now)}
		root := h.root(t)
		h.must(t, root, "GetSessionToken")
		if !strings.HasPrefix(name, "Create") || name == "CreateAccessKey" || name == "CreatePolicyVersion" {
			h.must(t, root, "CreateUser", "UserName", "xx")
			h.must(t, root, "CreateGroup", "GroupName", "xx")
			h.must(t, root, "CreateRole", "RoleName", "xx", "AssumeRolePolicyDocument", trust)
			h.must(t, root, "CreatePolicy", "PolicyName", "x", "PolicyDocument", allows)
		}
		closed := (writegate.Gate{}).Replace(writegate.Closed, 1)
		if standby {
			closed.ID = ashlar.RequestID(ashlar.NewID())
			if err := rows.Commit(t.Context(), 0, closed); err != nil {
				t.Fatal(err)
			}
		}
		params := a.sample()
		for i := 0; i < len(params); i += 2 {
			if params[i] == "AssumeRolePolicyDocument" || name == "UpdateAssumeRolePolicy" && params[i] == "PolicyDocument" {
				params[i+1] = trust
			} else if params[i] == "PolicyDocument" {
				params[i+1] = allows
			}
		}
		_, err := h.ask(t, root, name, params...)
		return codeOf(err)
	}
	rejected := 0
	for name, a := range actions {
		want := ask(name, a, false)
		if reads := a.sts || strings.HasPrefix(name, "Get") || strings.HasPrefix(name, "List") || strings.HasPrefix(name, "Simulate"); want == "OK" && !reads {
			want, rejected = "ReadOnlySite", rejected+1
		}
		if got := ask(name, a, true); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	t.Logf("%d of %d actions were rejected", rejected, len(actions))
}
