//go:build integration

package manual

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/internal/freeport"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// passing matches the lines of a status that go away by themselves.
const passing = `repairing|Moving|Rebuilding|LAGGING|HOST_SLOW|LINK_DOWN|EVENTS_BEHIND`

// independent are the pages whose blocks need only the healthy cluster with the bucket photos,
// and change nothing that another page shows.
var independent = []string{
	"tasks/directories.md",
	"tasks/monitoring.md",
	"tasks/proxies.md",
	"tasks/snapshots.md",
	"tasks/troubleshooting.md",
}

func TestPages(t *testing.T) {
	t.Parallel()
	var webhookFails atomic.Bool
	r, cluster := start(t, &webhookFails)
	if status, _ := r.try("ashlar status"); strings.Contains(status, "STATE_DIR_NEARFULL") {
		t.Skipf("the volume of %s is nearly full, and the pages do not show that warning: set GOTMPDIR to another", r.dir)
	}
	client := clustertest.S3Client(t, cluster.S3(), cluster.Config())
	put := func(key, tags string, size int) {
		t.Helper()
		_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("photos"), Key: &key, Tagging: &tags,
			ContentType: aws.String("image/jpeg"), Body: bytes.NewReader(clustertest.Content(1, key, 0, size))})
		if err != nil {
			t.Fatal(err)
		}
	}
	r.run("ashlar bucket create photos --versioning && ashlar bucket create photos-copy --versioning")
	r.follow("tasks/changes.md", "Start and stop")
	put("raw/moon.jpg", "project=apollo", 6e6)
	put("trips/rome.jpg", "project=holiday", 2e5)
	r.env = append(r.env, "BEFORE="+time.Now().Format(time.RFC3339Nano))
	deleteByMistake := func() {
		if _, err := client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String("photos"), Key: aws.String("trips/rome.jpg")}); err != nil {
			t.Fatal(err)
		}
	}
	if *only != "" {
		r.await("ashlar status", "^HEALTHY", passing)
		for page := range strings.SplitSeq(*only, ",") {
			if page == "tasks/undelete.md" {
				r.await("ashlar status --json", `"feature_level": ?7`, "")
				deleteByMistake()
			}
			if page == compressionPage {
				r.storeDump()
			}
			if page == expiryPage {
				r.follow(expiryPage, "Set the rules")
			}
			if page == alertsPage {
				r.run("ashlar host out-after 20s && ashlar dev kill-disk b1/d02")
				r.await("ashlar status", "safe to pull", passing)
			}
			r.showPage(page)
		}
		return
	}
	r.show("tasks/identity.md", "Users and access keys", 0)
	r.show("tasks/audit.md", "Read the log", 0)
	r.show("tasks/quotas.md", "Bucket quotas", 0)
	r.await("ashlar status --json", `"feature_level": ?7`, "")
	r.show("tasks/quotas.md", "Rate limits", 0)
	r.show("tasks/accounts.md", "Create an account", 0)
	r.show("tasks/accounts.md", "Limits", 0)
	r.show("tasks/accounts.md", "Replace the root key", 0)
	r.show("tasks/accounts.md", "Suspend and delete", 0)
	r.show("tasks/search.md", "Search", 0)
	r.show("tasks/changes.md", "Change feed", 0)
	r.show("tasks/changes.md", "History", 0)
	r.show("tasks/metadata.md", "Grow the metadata", 0)
	r.show("tasks/classes.md", "Storage classes and cluster settings", 0)
	r.show("tasks/classes.md", "Change other settings", 0)
	r.show("tasks/integrity.md", "Query the cluster", 0)
	r.show("tasks/integrity.md", "Verify the disks", 0)
	r.show("tasks/integrity.md", "Estimate durability", 0)
	r.show("tasks/backup.md", "Create a backup", 0)
	r.show("tasks/keys.md", "Rotate the keyring", 0)
	r.await("ashlar keyring status", `sse-s3 \d.* current`, "")
	r.show("tasks/keys.md", "Rotate the keyring", 1)

	r.await("ashlar status", "^HEALTHY", passing)
	r.show("tasks/status.md", "Health status and alerts", 0)
	for _, page := range independent {
		r.showPage(page)
	}
	r.show("tasks/placement.md", "Add or remove members", 0)
	for block := range 3 {
		r.show("tasks/maintenance.md", "Restart or service a host", block)
	}

	r.run("ashlar dev add a1/d05 && ashlar dev add b1/d05 && ashlar dev add c1/d05")
	r.show("tasks/disks.md", "Add disks, hosts, racks or zones", 0)
	r.run("ashlar host out-after 1h && ashlar dev kill-disk b1/d02")
	r.await("ashlar status", "DISK_FAILED", passing)
	r.show("tasks/status.md", "Health status and alerts", 1)
	r.run("ashlar host out-after 20s")

	// These run while the disk is rebuilt.
	r.follow("tasks/events.md", "Configure a bucket", "::lake:", "::dev:")
	webhookFails.Store(true)
	deleteByMistake()
	r.showPage("tasks/undelete.md")
	r.show("tasks/events.md", "Failures", 0)
	webhookFails.Store(false)
	r.follow("tasks/inventory.md", "Set up")
	r.follow("tasks/replication.md", "Set up")
	r.await("ashlar changes reports", "manifest.checksum", "")
	r.show("tasks/inventory.md", "Read a report", 0)
	r.await("ashlar replication status photos", "up to date", "")
	r.show("tasks/replication.md", "Monitor", 0)

	r.await("ashlar status", "safe to pull", passing)
	r.run("ashlar host out-after 1h")
	r.show("tasks/disks.md", "Replace a failed disk", 0)
	r.show("tasks/disks.md", "Find a drive", 0)
	r.showPage(alertsPage)
	r.run("ashlar alert off")
	r.await("ashlar events", "REPAIR_DONE", "")
	r.show("tasks/status.md", "History", 0)
	r.show("tasks/classes.md", "Change the erasure code", 0)
	r.show("tasks/rewrite.md", "Rewrite stored data", 0)
	r.storeDump()
	r.showPage(compressionPage)
	r.show("tasks/disks.md", "Drain a disk, host or rack", 0)
	r.show("tasks/rewrite.md", "Choose a class", 0)

	r.showPage("tasks/console.md")
	r.showPage("tasks/import-directory.md")
	r.follow("tasks/provision.md", "Apply a file")
	r.show("tasks/provision.md", "Apply a file", 0)
	r.follow("tasks/provision.md", "Export a cluster")

	for _, heading := range []string{"Lock the records", "Verify the log", "Record object requests"} {
		r.show("tasks/audit.md", heading, 0)
	}

	r.showPage("tasks/versioning.md")
	r.showPage("tasks/object-lock.md")
	r.follow(expiryPage, "Set the rules")
	r.showPage(expiryPage)

	r.show("tasks/security.md", "Revocation", 0)

	cluster.Close()
	r.run("rm -r ashlar-dev/placement ashlar-dev/hosts/*/state")
	r.show("tasks/recovery.md", "Everything but the data disks", 0)
	r.checkAllShown()
}

const (
	alertsPage      = "tasks/alerts.md"
	compressionPage = "tasks/compression.md"
	expiryPage      = "tasks/expiry.md"
)

// storeDump creates the bucket that compressionPage converts.
func (r *reader) storeDump() {
	r.await("ashlar status --json", `"feature_level": ?7`, "")
	r.run("ashlar bucket create dumps && seq 1000000 | aws s3 cp - s3://dumps/numbers.txt")
}

// start starts three hosts with four disks each. They replicate to their own endpoint.
func start(t *testing.T, webhookFails *atomic.Bool) (*reader, *dev.Processes) {
	cfg := clustertest.Config(t)
	if _, err := exec.LookPath("aws"); err != nil {
		t.Skip(err)
	}
	webhook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if webhookFails.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(webhook.Close)
	port, err := freeport.Take()
	if err != nil {
		t.Fatal(err)
	}
	cfg.S3 = freeport.Address(port)
	dir := filepath.Dir(cfg.Dir)
	cfg.Dir = filepath.Join(dir, "ashlar-dev")
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.Gateways, cfg.TLSInside = 3, 1, 4, 3, 1, true
	cfg.StripeBytes, cfg.SmallMax, cfg.OutAfter, cfg.MissingAfter = 16*ashlar.MiB, ashlar.MiB, 10*time.Minute, time.Second
	cfg.Webhook, cfg.ReplicateTo = webhook.URL, "http://"+cfg.S3
	cluster := clustertest.StartMany(t, cfg)
	return &reader{t: t, dir: dir, shown: map[string]int{}, env: []string{
		"PATH=" + filepath.Dir(devtest.Program(t)) + ":" + os.Getenv("PATH"), "TZ=UTC", "WEBHOOK_URL=" + webhook.URL, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ENDPOINT_URL=" + cluster.S3(), "AWS_DEFAULT_REGION=us-east-1",
		"AWS_ACCESS_KEY_ID=" + cfg.AccessKey, "AWS_SECRET_ACCESS_KEY=" + cfg.SecretKey,
	}}, cluster
}
