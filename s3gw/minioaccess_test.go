package s3gw

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/minio/minioadmin"
)

// role creates one that trusts the account, and returns its ARN.
func (w *town) role(t *testing.T, name, doc string) string {
	t.Helper()
	trust := policyOfStatements(`{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"arn:aws:iam::` + iam.RootID + `:root"}}`)
	arn := w.api(t, rootOfHome, "CreateRole", "RoleName", name, "AssumeRolePolicyDocument", trust).wants(t, 200, "").field("Arn")
	w.api(t, rootOfHome, "PutRolePolicy", "RoleName", name, "PolicyName", "p", "PolicyDocument", doc).wants(t, 200, "")
	return arn
}

func (w *town) assumeRole(t *testing.T, who credential, arn string, params ...string) credential {
	t.Helper()
	return w.api(t, who, "AssumeRole", append(params, "RoleArn", arn, "RoleSessionName", "pod")...).wants(t, 200, "").credential()
}

func TestDenialOfAdminActionsWinsWithAWSRules(t *testing.T) {
	computes(t)
	for name, statements := range map[string][]string{
		"every resource":      {allowAll, `{"Effect":"Deny","Action":"admin:*","Resource":"*"}`},
		"no resource":         {allowAll, `{"Effect":"Deny","Action":"ADMIN:*"}`},
		"buckets":             {allowAll, `{"Effect":"Deny","Action":"admin:*","Resource":"arn:aws:s3:::*"}`},
		"NotAction":           {allowAll, `{"Effect":"Deny","NotAction":["iam:*","sts:*","s3:*","ashlar:*"],"Resource":"*"}`},
		"excluded from Allow": {`{"Effect":"Allow","NotAction":"admin:*","Resource":"*"}`},
	} {
		if racetest.Scaled(false, name != "every resource") {
			continue
		}
		w, _ := minioTown(t)
		w.addVictims(t, rootOfHome)
		doc, all := policyOfStatements(statements...), policyOfStatements(allowAll)
		root := func(action string, params ...string) answer {
			return w.api(t, rootOfHome, action, params...).wants(t, 200, "")
		}
		free, member, bounded := w.user(t, "free", all), w.user(t, "member", ""), w.user(t, "bounded", all)
		root("CreateGroup", "GroupName", "g")
		root("PutGroupPolicy", "GroupName", "g", "PolicyName", "p", "PolicyDocument", doc)
		root("AddUserToGroup", "GroupName", "g", "UserName", "member")
		root("PutUserPermissionsBoundary", "UserName", "bounded", "PermissionsBoundary", root("CreatePolicy", "PolicyName", "b", "PolicyDocument", doc).field("Arn"))
		operator := w.directory.Operator()
		if _, err := w.directory.ImportKey(t.Context(), operator, "free", directory.ImportedKey{ID: "scoped", Secret: mcSecret, Scope: doc}); err != nil {
			t.Fatal(err)
		}
		for place, who := range map[string]credential{
			"user": w.user(t, "own", doc), "group": member, "boundary": bounded, "service account": mcKey("scoped"),
			"role":    w.assumeRole(t, free, w.role(t, "limited", doc)),
			"session": w.assumeRole(t, free, w.role(t, "wide", all), "Policy", doc),
		} {
			for i := range minioadmin.Routes {
				if a := w.callAdmin(t, who, &minioadmin.Routes[i]); a.status != 403 {
					t.Errorf("%s, in the policy of a %s: %s gets %d", name, place, minioadmin.Routes[i].Name, a.status)
				}
			}
			w.api(t, who, "ListUsers").wants(t, 200, "")
		}
		w.mc(t, free, "GET", "groups", "").has(t, 200)
	}
}

func TestDenialOfOneAdminActionCoversEveryWayToIt(t *testing.T) {
	type request struct{ method, target, body string }
	secret := sealed + `{"secretKey":"` + mcSecret + `"`
	presigned := []request{
		{"POST", "idp/builtin/policy/attach", sealed + `{"policies":["readonly"],"user":"victim"}`},
		{"POST", "idp/builtin/policy/detach", sealed + `{"policies":["writeonly"],"user":"victim"}`},
		{"PUT", "set-user-or-group-policy?userOrGroup=victim&policyName=readonly", ""},
	}
	w, _ := minioTown(t)
	w.addVictims(t, rootOfHome)
	w.mc(t, rootOfHome, "PUT", "add-user?accessKey=off", secret+`,"status":"disabled"}`).has(t, 200)
	for action, requests := range map[string][]request{
		"UpdatePolicyAssociation": presigned, "AttachUserOrGroupPolicy": presigned,
		"EnableUser":           {{"PUT", "set-user-status?accessKey=off&status=enabled", ""}, {"PUT", "add-user?accessKey=off", secret + "}"}},
		"DisableUser":          {{"PUT", "set-user-status?accessKey=victim&status=disabled", ""}, {"PUT", "add-user?accessKey=victim", secret + `,"status":"disabled"}`}},
		"ListUsers":            {{"GET", "list-users", ""}, {"GET", "list-access-keys-bulk?all=true&listType=users-only", ""}},
		"CreateServiceAccount": {{"PUT", "add-service-account", sealed + "{}"}},
	} {
		doc := policyOfStatements(`{"Effect":"Deny","Action":"admin:` + action + `"}`)
		w.mc(t, rootOfHome, "PUT", "add-canned-policy?name="+action, doc).has(t, 200)
		w.api(t, rootOfHome, "CreatePolicy", "PolicyName", "aws"+action, "PolicyDocument", doc).wants(t, 200, "")
		for _, denial := range []string{action, "aws" + action} {
			who := w.mcUser(t, denial, "consoleAdmin", denial)
			for _, r := range requests {
				if a := w.mc(t, who, r.method, r.target, r.body); a.status != 403 {
					t.Errorf("with the policy %s, %s gets %d", denial, r.target, a.status)
				}
			}
			w.mc(t, who, "GET", "groups", "").has(t, 200)
		}
	}
}

func TestRevocationsReachEveryKindOfCredential(t *testing.T) {
	for _, c := range []struct {
		name, method, target, body string
		// keepsRoles: as on AWS, the permission to assume a role is checked only when its session begins.
		keepsRoles bool
	}{
		{"user disabled", "PUT", "set-user-status?accessKey=ann&status=disabled", "", false},
		{"user removed", "DELETE", "remove-user?accessKey=ann", "", false},
		{"group disabled", "PUT", "set-group-status?group=g&status=disabled", "", false},
		{"another group disabled", "PUT", "set-group-status?group=other&status=disabled", "", false},
		{"member removed", "PUT", "update-group-members", `{"group":"g","members":["ann"],"isRemove":true}`, true},
		{"policy detached", "PUT", "set-user-or-group-policy?userOrGroup=g&isGroup=true", "", true},
	} {
		w, _ := minioTown(t)
		w.fill(t, rootOfHome)
		ann := w.mcUser(t, "ann")
		for _, group := range []string{"g", "other"} {
			w.mc(t, rootOfHome, "PUT", "update-group-members", `{"group":"`+group+`","members":["ann"]}`).has(t, 200)
		}
		w.mc(t, rootOfHome, "PUT", "set-user-or-group-policy?userOrGroup=g&isGroup=true&policyName=AdministratorAccess", "").has(t, 200)
		w.mcAccount(t, ann, "", "key", "").has(t, 200)
		role, next := w.role(t, "first", policyOfStatements(allowAll)), w.role(t, "next", readsBucket)
		session := w.api(t, ann, "AssumeRole").wants(t, 200, "").credential()
		credentials := map[string]credential{"own key": ann, "service account": mcKey("key"), "session": session,
			"role": w.assumeRole(t, ann, role), "role of a service account": w.assumeRole(t, mcKey("key"), role),
			"role of a session": w.assumeRole(t, session, role), "role of a role": w.assumeRole(t, w.assumeRole(t, ann, role), next)}
		check := func(ownWork, rolesWork bool) {
			t.Helper()
			for kind, who := range credentials {
				works := ownWork
				if strings.HasPrefix(kind, "role") {
					works = rolesWork
				}
				if a := w.as(t, who, "GET", "/bucket/key", ""); (a.status == 200) != works {
					t.Errorf("%s: the %s gets %d", c.name, kind, a.status)
				}
			}
		}
		check(true, true)
		w.mc(t, rootOfHome, c.method, c.target, c.body).has(t, 200)
		check(false, c.keepsRoles)
		if strings.HasPrefix(c.target, "set-group-status") {
			w.mc(t, rootOfHome, c.method, strings.Replace(c.target, "disabled", "enabled", 1), "").has(t, 200)
			check(true, true)
		}
	}
}

func TestRootsServiceAccountsEndWithItsAccessKey(t *testing.T) {
	w, rows := minioTown(t)
	w.mcAccount(t, rootOfHome, "", "first", "").has(t, 200)
	w.mcAccount(t, mcKey("first"), "", "second", "").has(t, 200)
	w.mc(t, rootOfHome, "POST", "update-service-account?accessKey=second", sealed+`{"newPolicy":`+readsBucket+`}`).has(t, 204)
	w.mcAccount(t, w.mcUser(t, "ann"), "", "of-ann", "").has(t, 200)
	for _, c := range []struct {
		name, key, secret string
		cluster           ashlar.ClusterID
		works             bool
	}{
		{"another access key", "other", testSecret, ashlar.ClusterID{}, false},
		{"another secret", testKey, "12345678", ashlar.ClusterID{}, true},
		{"a standby", "other", "12345678", ashlar.ClusterID{1}, true},
	} {
		accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: c.key, SecretKey: c.secret}, nil)
		if err != nil {
			t.Fatal(err)
		}
		restarted := directory.New(rows, accounts, directory.Options{Maps: func() *topology.Map { return &topology.Map{Cluster: c.cluster} }})
		for id, works := range map[string]bool{"first": c.works, "second": c.works, "of-ann": true} {
			if _, err := restarted.Lookup(t.Context(), id, ""); (err == nil) != works {
				t.Errorf("%s: %s: %v", c.name, id, err)
			}
		}
	}
}

func TestTenantRootsServiceAccountsEndWithItsKey(t *testing.T) {
	w, _ := minioTown(t)
	root, _ := w.tenant(t, "lab")
	w.mcAccount(t, root, "", "key", "").has(t, 200)
	w.manage(t, account.RotateKey, "lab&"+account.ParameterOverlap+"=1h").want(t, 200, "")
	w.as(t, mcKey("key"), "GET", "/", "").want(t, 200, "")
	var rotated account.Info
	if err := json.Unmarshal([]byte(w.manage(t, account.RotateKey, "lab").want(t, 200, "").body), &rotated); err != nil {
		t.Fatal(err)
	}
	w.as(t, mcKey("key"), "GET", "/", "").has(t, 403, "root key that was replaced")

	root = credential{key: rotated.AccessKey, secret: rotated.SecretKey} // the remedy
	w.mc(t, root, "DELETE", "delete-service-account?accessKey=key", "").has(t, 204)
	w.mcAccount(t, root, "", "key", `,"secretKey":"a new secret"`).has(t, 200)
	w.as(t, credential{key: "key", secret: "a new secret"}, "GET", "/", "").want(t, 200, "")
}

func TestGatewayWarnsOfServiceAccountsThatPredateTheRootSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "leaked-secret"}, nil)
		check(nil, err)
		users, ctx, a := directory.New(metatest.NewModel(), accounts, directory.Options{}), t.Context(), accounts.Operator()
		check(users.Create(ctx, a, directory.User, &directory.Principal{Name: "root", Path: directory.MinIOPath,
			Inline: []*directory.Document{{Name: directory.RootPolicy, Text: readsBucket}}}))
		for _, id := range []string{"earlier", "renewed"} {
			check(users.ImportKey(ctx, a, "root", directory.ImportedKey{ID: id, Secret: mcSecret}))
		}
		logged := func(change func()) string {
			var log strings.Builder
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			time.AfterFunc(10500*time.Millisecond, change)
			minioadmin.New(minioadmin.Config{Directory: users, Now: time.Now}).WarnOfEarlierAccounts(ctx, slog.New(slog.NewTextHandler(&log, nil)))
			return log.String()
		}
		if log := logged(func() { accounts.SetSecret(iam.KeyConfig{AccessKey: "root", SecretKey: "new-secret"}) }); strings.Count(log, "\n") != 1 ||
			!strings.Contains(log, `access_keys="earlier renewed"`) {
			t.Errorf("after a reload: %s", log)
		}
		check(users.ImportKey(ctx, a, "root", directory.ImportedKey{ID: "later", Secret: mcSecret}))
		check(nil, users.EditKey(ctx, a, "root", "earlier", func(k *directory.ImportedKey) { k.Expires = time.Now().Add(time.Hour) }))
		check(nil, users.EditKey(ctx, a, "root", "renewed", func(k *directory.ImportedKey) { k.Secret = "12345678" }))
		if log := logged(func() {}); !strings.Contains(log, "access_keys=earlier remedy") {
			t.Errorf("after a restart: %s", log)
		}
	})
}

func TestMinIOsClusterHealthFollowsTheDisks(t *testing.T) {
	var current atomic.Pointer[topology.Map]
	g := start(t, func(o *Options) { o.Answers, o.Maps = AnswersMinIO, current.Load })
	fail := func(m *topology.Map, disks ...int) {
		for _, n := range disks {
			m.Disks[n].State = topology.DiskFailed
		}
	}
	for _, c := range []struct {
		name          string
		change        func(*topology.Map)
		reads, writes int
	}{
		{"all online", func(*topology.Map) {}, 200, 200},
		{"a handoff disk is left", func(m *topology.Map) { fail(m, 0, 1) }, 200, 200},
		{"too few for writes", func(m *topology.Map) { fail(m, 0, 1, 6) }, 200, 503},
		{"too few for reads", func(m *topology.Map) { fail(m, 3, 4, 5) }, 503, 503},
		{"the host is down", func(m *topology.Map) { m.Hosts[0].State = topology.HostDown }, 503, 503},
		{"a position is not rebuilt yet", func(m *topology.Map) {
			fail(m, 4, 5, 6)
			m.Groups[0].Fills = []topology.Fill{{Position: 0, From: 6, Lost: true}}
		}, 503, 503},
		{"not formed", func(m *topology.Map) { m.Groups = nil }, 503, 503},
	} {
		m := &topology.Map{Hosts: []topology.Host{{}}, Disks: make([]topology.Disk, 7), Shards: make([]topology.Shard, 1),
			Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3, 4, 5}}},
			Settings: topology.Settings{Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}}}
		c.change(m)
		current.Store(m)
		for path, status := range map[string]int{"cluster": c.writes, "cluster/read": c.reads, "ready": 200, "live": 200} {
			if a := g.do(t, testCall{method: "GET", target: "/minio/health/" + path, tamper: anonymise}); a.status != status {
				t.Errorf("%s: %s: %d, want %d", c.name, path, a.status, status)
			}
		}
	}
}

func TestAdminTraceSaysThatItIsNotSupported(t *testing.T) {
	w, _ := minioTown(t)
	w.mc(t, rootOfHome, "GET", "trace?s3=true", "").has(t, 200, `"error":"mc admin trace is not supported`)
	w.mc(t, credential{key: testKey, secret: "wrong"}, "GET", "trace", "").has(t, 403)
}
