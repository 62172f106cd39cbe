package console_test

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// auditedRows counts the transactions that change buckets or identities, and those of them with a record.
type auditedRows struct {
	meta.Store
	changes, recorded atomic.Int64
}

func (m *auditedRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	kinds := map[byte]bool{}
	for _, p := range txn.Puts {
		kinds[p.Key[0]] = true
	}
	for _, key := range txn.Deletes {
		kinds[key[0]] = true
	}
	err := m.Store.Commit(ctx, shard, txn)
	if err == nil && (kinds[row.KindBucket] || kinds[row.KindIdentity]) {
		m.changes.Add(1)
		if kinds[row.KindAudit] {
			m.recorded.Add(1)
		}
	}
	return err
}

// storeQuotas implements console.Quotas.
type storeQuotas struct{ *store.Store }

func (s storeQuotas) SetAuditedQuota(ctx context.Context, change *audit.Change, name string, q store.Quota) error {
	return s.With(store.CallOptions{Audit: change}).SetQuota(ctx, name, q)
}

// auditObjects is an audit bucket in memory, which is never verified.
type auditObjects struct {
	auditlog.Objects
	contents sync.Map
}

func (o *auditObjects) Put(_ context.Context, b *audit.Batch, content []byte) error {
	o.contents.Store(b.Key, content)
	return nil
}

func (o *auditObjects) Get(_ context.Context, b *audit.Batch) ([]byte, error) {
	content, _ := o.contents.Load(b.Key)
	return content.([]byte), nil
}

// newAuditedSite is newSite with an audit log, which also has the object requests of "docs".
func newAuditedSite(t *testing.T, rows meta.Store) *site {
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "ROOT", SecretKey: rootSecret}, nil)
	if err != nil {
		t.Fatal(err)
	}
	cluster := onlyMap{m: &topology.Map{Epoch: 1, Level: topology.Level6, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 2}}}
	s := &site{t: t, store: store.New(rows, &content{}, cluster.Map, store.Options{})}
	t.Cleanup(s.store.Close)
	log := auditlog.New(auditlog.Config{Queues: s.store.Events(), Meta: rows, Objects: &auditObjects{}})
	var running sync.WaitGroup
	running.Go(func() { log.Run(t.Context()) })
	t.Cleanup(running.Wait)
	users := directory.New(rows, accounts, directory.Options{})
	gateway := s3gw.New(s3gw.Options{Backend: s.store, Credentials: users, Region: region, Maps: cluster.Map, Operator: iam.RootCanonical(), Audit: log})
	s.Console = console.New(console.Options{Cluster: cluster, Buckets: s.store, Identities: users, Credentials: users, Operator: iam.RootCanonical(), Audit: log,
		Gateway: &console.Gateway{Handler: gateway.Handler(), Region: region, Writable: true, URL: "https://s3.example.test", Quotas: storeQuotas{s.store}, Traffic: new(console.Traffic),
			Authorizer: gateway.Authorizer()}})
	s.root = s.signIn("ROOT", rootSecret)
	s.root.post("/files", "name=docs&versioning=on").want(303)
	s.api("POST", "/?x-ashlar-audit-settings&bucket=logs&days=1", "").want(200)
	s.api("POST", "/?x-ashlar-audit-settings&of=docs&requests=on", "").want(200)
	return s
}

// recordedChanges counts the records of successful changes that name the root key and the browser's address.
func (s *site) recordedChanges() (n int) {
	for line := range strings.Lines(s.api("GET", "/?x-ashlar-audit&requests=true", "").want(200).Body.String()) {
		var r audit.Record
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			s.t.Fatal(err)
		}
		reads := slices.ContainsFunc([]string{":Get", ":Head", ":List"}, func(verb string) bool { return strings.Contains(r.Action, verb) })
		if !reads && r.Result == audit.OK && r.AccessKey == "ROOT" && r.Account == iam.RootID && r.Source == "192.0.2.1" {
			n++
		}
	}
	return n
}

// A new route with POST fails the test until it has a request that succeeds.
func TestEveryRouteIsAudited(t *testing.T) {
	rows := &auditedRows{Store: metatest.NewModel()}
	s := newAuditedSite(t, rows)
	s.put("kept", "twice", "twice", "gone")
	s.api("DELETE", "/docs/gone", "").want(204)
	s.root.post("/files", "name=spare").want(303)
	s.root.post("/groups", "name=team").want(303)
	s.user("ann", allowAll)
	old := s.root.get("/object" + object("twice")).first(`formaction="/restore([^"]+)"`)
	forms := map[string]string{"/delete-version" + old: "", "/archive?bucket=docs": "all=on", "/share" + object("twice"): "valid=1h"}
	maps.Copy(forms, changes)
	account, _ := s.tenant("lab")
	forms[account] = "action=suspend"
	walked := map[string]bool{}
	walk := func(method, target string, changing bool) result {
		before := s.recordedChanges()
		rows.changes.Store(0)
		rows.recorded.Store(0)
		r := s.root.send(method, target, "application/x-www-form-urlencoded", forms[target])
		if n := s.recordedChanges() - before; (n > 0) != changing || rows.changes.Load() > 0 && rows.recorded.Load() == 0 {
			t.Errorf("%s %s (%d) left %d records, %d of them in its %d changing transactions", method, target, r.Code, n, rows.recorded.Load(), rows.changes.Load())
		}
		path, _, _ := strings.Cut(target, "?")
		walked[method+" "+path] = true
		return r
	}
	for _, target := range slices.Sorted(maps.Keys(forms)) {
		if r := walk("POST", target, !strings.HasPrefix(target, "/archive?") && !strings.HasPrefix(target, "/share?")); r.Code >= 400 {
			t.Errorf("POST %s: %d %s", target, r.Code, r.all(`role="alert"[^>]*>([^<]*)`))
		}
	}
	clusterPages := []string{"/", "/racks", "/disks", "/disk", "/room", "/events"} // console.Cluster has no call that changes anything
	for _, route := range console.Routes() {
		switch method, path, _ := strings.Cut(route, " "); {
		case method != "GET" && !walked[route]:
			t.Errorf("%s has no request in this test", route)
		case method == "GET" && !slices.Contains(clusterPages, path):
			walk(method, path+object("twice")+"&user=ann&group=team", false)
		}
	}
	t.Logf("%d routes", len(walked))
}
