//go:build integration

package simulation

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// cram takes all space from the disks, or gives it back.
func (h *histories) cram(by int) {
	h.change(func() {
		for _, d := range h.disks {
			d.crammed += by
		}
	})
}

// recoverFromFullDisks loses the metadata at once, so that nothing can be saved after its response.
func (h *histories) recoverFromFullDisks() {
	found := h.examineDisks()
	h.cram(-1)
	h.restoreFindings(found)
}

// sweepAccess returns how many copies of access settings a turn of the sweep leaves.
func (h *histories) sweepAccess() int {
	_, _ = store.AccessSweeper(h.s3.Jobs()).Round(h.ctx) // it fails on full disks
	copies, err := h.rows.Scan(h.ctx, 0, meta.ScanRequest{Start: row.AccessKey(nil), End: row.Successor(row.AccessKey(nil))})
	must(err)
	return len(copies.Rows)
}

func onOneAndThreeHosts(t *testing.T, do func(*histories)) {
	for name, shape := range map[string]Shape{"one disk": oneDisk, "three hosts": threeHosts} {
		t.Run(name, func(t *testing.T) { runHistories(t, shape, do) })
	}
}

func TestABucketPolicyThatIsDeletedOnFullDisksStaysDeleted(t *testing.T) {
	onOneAndThreeHosts(t, func(h *histories) {
		for _, name := range []string{"closed", "deleted", "gone", "kept"} {
			must(h.s3.CreateBucket(h.ctx, account, name, ""))
			must(h.s3.PutSetting(h.ctx, name, "policy", []byte("public")))
			must(h.s3.PutSetting(h.ctx, name, "tagging", []byte("tags")))
		}
		must(h.s3.DeleteBucket(h.ctx, "gone"))
		if left := h.sweepAccess(); left != 0 {
			h.t.Errorf("%d copies of access settings stay although the journal has them", left)
		}
		h.wait(health.JournalLagMax)
		h.cram(1)
		removing := h.s3.With(store.CallOptions{Removal: true})
		must(removing.PutSetting(h.ctx, bucket, "cors", nil)) // the journal learns that it is full
		h.wait(health.JournalLagMax)
		must(removing.PutSetting(h.ctx, "deleted", "policy", nil))
		must(h.s3.DeleteBucket(h.ctx, "deleted")) // it comes back
		must(removing.PutSetting(h.ctx, "closed", "policy", nil))
		must(removing.PutSetting(h.ctx, "closed", "public-access-block", []byte("all")))
		h.recoverFromFullDisks()
		for _, want := range [][3]string{
			{"closed", "policy", ""}, {"closed", "public-access-block", "all"}, {"closed", "tagging", "tags"},
			{"deleted", "policy", ""}, {"kept", "policy", "public"},
		} {
			if got, err := h.s3.Setting(h.ctx, want[0], want[1]); err != nil || string(got) != want[2] {
				h.t.Errorf("the %s of the bucket %s is %q, want %q: %v", want[1], want[0], got, want[2], err)
			}
		}
	})
}

func TestARepeatedChangeOfABucketsAccessIsNotAcknowledgedUnsaved(t *testing.T) {
	onOneAndThreeHosts(t, func(h *histories) {
		must(h.s3.PutSetting(h.ctx, bucket, "policy", make([]byte, 20_000))) // it exceeds the reserve
		h.wait(health.JournalLagMax)
		h.cram(1)
		removing := h.s3.With(store.CallOptions{Removal: true})
		must(removing.PutSetting(h.ctx, bucket, "cors", nil)) // the journal learns that it is full
		h.wait(health.JournalLagMax)
		for attempt := range 2 {
			err := removing.PutSetting(h.ctx, bucket, "public-access-block", []byte("all"))
			if got, _ := h.s3.Setting(h.ctx, bucket, "public-access-block"); !meta.IsUnsaved(err) || string(got) != "all" {
				h.t.Errorf("attempt %d returns %v, and the setting is %q", attempt, err, got)
			}
		}
		must(removing.PutSetting(h.ctx, bucket, "policy", nil))
		h.recoverFromFullDisks()
		if got, err := h.s3.Setting(h.ctx, bucket, "public-access-block"); string(got) != "all" {
			h.t.Errorf("after a recovery, the setting is %q: %v", got, err)
		}
	})
}

// With three replicas, the deletion is acknowledged before the journal learns that it is full.
func TestTheCopyOfABucketsAccessStaysUntilTheJournalHasItsDeletion(t *testing.T) {
	onOneAndThreeHosts(t, func(h *histories) {
		must(h.s3.CreateBucket(h.ctx, account, "deleted", ""))
		must(h.s3.PutSetting(h.ctx, "deleted", "policy", []byte("public")))
		h.wait(health.JournalLagMax)
		h.cram(1)
		must(h.s3.With(store.CallOptions{Removal: true}).PutSetting(h.ctx, "deleted", "policy", nil))
		must(h.s3.DeleteBucket(h.ctx, "deleted"))
		for range 2 { // before and after the journal learns it
			if left := h.sweepAccess(); left != 1 {
				h.t.Errorf("the sweep leaves %d copies", left)
			}
			h.wait(health.JournalLagMax)
		}
		h.recoverFromFullDisks()
		if got, err := h.s3.Setting(h.ctx, "deleted", "policy"); err != nil || got != nil {
			h.t.Errorf("the bucket comes back with the policy %q: %v", got, err)
		}
	})
}

func TestFullDisksAcknowledgeOnlyTheRevocationsThatTheySave(t *testing.T) {
	onOneAndThreeHosts(t, func(h *histories) {
		accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
		must(err)
		users := func() *directory.Directory {
			return directory.New(client.NewMeta(h.operator.Map, h.operatorsHosts.Shards), accounts, directory.Options{})
		}
		tenant := &directory.Tenant{Name: "lab"}
		_, err = users().CreateTenant(h.ctx, tenant)
		must(err)
		var names []string
		for i := range 30 { // their long paths make them exceed the reserve
			name := fmt.Sprint("user", i)
			_, err = users().Create(h.ctx, tenant.Account(), directory.User, &directory.Principal{Name: name, Path: "/" + strings.Repeat("p", 500) + "/"})
			must(err)
			_, err = users().ImportKey(h.ctx, tenant.Account(), name, directory.ImportedKey{ID: name, Secret: strings.Repeat("s", 40)})
			must(err)
			names = append(names, name)
		}
		h.wait(health.JournalLagMax)
		h.cram(1)
		acknowledged := 0
		for _, name := range names {
			if err = users().ForRemoval().DeleteKey(h.ctx, tenant.Account(), name, name); err != nil {
				break
			}
			acknowledged++
			if acknowledged == 1 {
				h.wait(health.JournalLagMax) // the journal learns that it is full
			}
		}
		if acknowledged < 10 || !meta.IsUnsaved(err) {
			h.t.Errorf("%d deletions were acknowledged, and the last one returned %v", acknowledged, err)
		}
		if _, err := users().Lookup(h.ctx, names[acknowledged], ""); !errors.Is(err, sigv4.ErrUnknownKey) {
			h.t.Errorf("the key whose deletion was not saved: %v", err)
		}
		if err := h.delete(h.model.objects[0]); err != nil {
			h.t.Errorf("an object cannot be deleted: %v", err)
		}
		h.recoverFromFullDisks()
		h.wait(time.Minute)
		for i, name := range names {
			if _, err := users().Lookup(h.ctx, name, ""); i < acknowledged && !errors.Is(err, sigv4.ErrUnknownKey) || i >= acknowledged && err != nil {
				h.t.Errorf("after %d deletions, the key of %s: %v", acknowledged, name, err)
			}
		}
	})
}
