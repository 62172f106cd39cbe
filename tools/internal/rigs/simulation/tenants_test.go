//go:build integration

package simulation

import (
	"context"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// Each case does behind the model's back what a fault would do.
func TestAdministratorsNotice(t *testing.T) {
	dropRows := func(w *world, prefix []byte) {
		page, err := w.rows.Scan(w.ctx, 0, meta.ScanRequest{Start: prefix, End: row.Successor(prefix)})
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, r := range page.Rows {
			txn.Deletes = append(txn.Deletes, r.Key)
		}
		must(err)
		must(w.rows.Commit(w.ctx, 0, txn))
	}
	for _, tc := range []struct {
		name, want string
		do         func(*world, *adminGateway, *tenant)
	}{
		{"nothing happens", "", func(*world, *adminGateway, *tenant) {}},
		{"a record is lost before it is chained", "is not in the audit log", func(w *world, g *adminGateway, _ *tenant) {
			w.createTenant(g)
			dropRows(w, row.AuditKey(row.AuditPending, nil))
		}},
		{"archived records are lost", "is damaged", func(w *world, _ *adminGateway, _ *tenant) { dropRows(w, row.AuditKey('s', nil)) }},
		{"a command is collected twice", "2 times", func(w *world, _ *adminGateway, _ *tenant) {
			w.recordCommand()
			w.change(func() { w.quorum.commands[1] = w.quorum.commands[0] })
		}},
		{"the index loses buckets", "ListBuckets returns", func(w *world, _ *adminGateway, _ *tenant) { dropRows(w, row.LeaseKey("index bucket\x00")) }},
		{"the index loses members", "iam:GetGroup returns", func(w *world, _ *adminGateway, _ *tenant) { dropRows(w, row.LeaseKey("index member\x00")) }},
		{"an account with a bucket is deleted", "is deleted, but owns", func(w *world, g *adminGateway, owner *tenant) {
			owner.unmade = &change{}
			_, err := g.users.DeleteTenant(w.ctx, owner.name, func(context.Context, string) error { return nil })
			must(err)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			shape := Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, Groups: 2, Shards: 1, Objects: 1, Fill: 2}
			shape.Tenants, shape.AuditDays = true, 1
			r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
				w.populate()
				w.checkTenants() // asks for the indexes
				w.pass(step)
				if w.failed() {
					t.Error("it failed too early")
				}
				tc.do(w, w.admin.gateways[0], w.admin.tenants[0])
				w.checkTenants()
			})
			if r.Failure == nil && tc.want != "" || r.Failure != nil && (tc.want == "" || !strings.Contains(r.Failure.Text, tc.want)) {
				t.Errorf("want a failure with %q:\n%s", tc.want, strings.Join(r.History, "\n"))
			}
		})
	}
}
