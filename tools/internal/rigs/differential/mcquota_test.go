//go:build integration && minio

package differential

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestQuotaCommands checks who may read and set a bucket's quota. MinIO looks only at the admin actions.
// At Ashlar, users can also read the quota of a bucket that everybody may list, and a denial of listing stops a change.
func TestQuotaCommands(t *testing.T) {
	p := newMCPair(t, 0)
	const noListing = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::one"]}]}`
	must(t, os.WriteFile(filepath.Join(p.dir, "no-listing.json"), []byte(noListing), 0o600))
	const noQuota = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":["admin:GetBucketQuota"]}]}`
	must(t, os.WriteFile(filepath.Join(p.dir, "no-quota.json"), []byte(noQuota), 0o600))
	asRoot := func(lines ...string) {
		for _, line := range lines {
			p.expect("", strings.Fields(line), true, true)
		}
	}
	asRoot("mb m/one", "quota set m/one --size 1GiB", "admin policy create m no-listing no-listing.json",
		"admin policy create m no-writes deny.json", "admin policy create m no-quota no-quota.json")
	for i, c := range []struct {
		policies, anonymous                  string
		atMinIO, readsAtAshlar, setsAtAshlar bool
	}{
		{"writeonly", "none", false, false, false},
		{"writeonly", "upload", false, false, false},
		{"writeonly", "download", false, true, false},
		{"readwrite", "none", false, false, false},
		{"readwrite no-listing", "none", false, false, false},
		{"readwrite no-listing", "download", false, true, false}, // a policy from mc evaluates the read as an admin action
		{"readwrite no-quota", "download", false, false, false},
		{"consoleAdmin", "none", true, true, true},
		{"consoleAdmin no-writes", "none", true, true, true},
		{"consoleAdmin no-listing", "none", true, true, false},
	} {
		user := fmt.Sprint("user-", i)
		asRoot("admin user add m "+user+" 12345678", "admin policy attach m "+c.policies+" --user "+user,
			"anonymous set none m/one", "anonymous set "+c.anonymous+" m/one")
		p.expect(user, strings.Fields("quota info m/one"), c.atMinIO, c.readsAtAshlar)
		p.expect(user, strings.Fields("quota set m/one --size 1GiB"), c.atMinIO, c.setsAtAshlar)
	}
}
