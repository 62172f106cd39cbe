package directory

import (
	"context"
	"fmt"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/iam"
)

// scannedRows counts what scans return.
type scannedRows struct {
	meta.Store
	rows int
}

func (s *scannedRows) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := s.Store.Scan(ctx, shard, req)
	s.rows += len(page.Rows)
	return page, err
}

func TestAPageOfTenantsReadsFewOfThem(t *testing.T) {
	const tenants, limit = 3000, 51
	rows := &scannedRows{Store: metatest.NewModel()}
	d := New(rows, &iam.Static{}, Options{})
	for n := range tenants {
		tenant := &Tenant{Format: format, Id: fmt.Sprint(100_000_000_000 + tenants - n), Name: fmt.Sprintf("lab-%04d", n)}
		err := d.changeWith(t.Context(), commitOptions{}, func(ch *change) error {
			if err := ch.put(tenantRow(tenant.Id), tenant); err != nil {
				return err
			}
			return ch.put(tenantNameRow(tenant.Name), &Tenant{Format: format, Id: tenant.Id})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	rows.rows = 0
	next := 1001
	for tenant, err := range d.TenantsByName(t.Context(), "lab-1000", "", limit) {
		if err != nil || tenant.Name != fmt.Sprintf("lab-%04d", next) {
			t.Fatalf("tenant %d is %v: %v", next, tenant, err)
		}
		next++
	}
	if next != 1001+limit || rows.rows > 10*limit {
		t.Errorf("%d tenants take %d rows", next-1001, rows.rows)
	}
}
