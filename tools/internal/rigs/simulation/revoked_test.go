//go:build integration

package simulation

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/sigv4"
	"ashlar/tools/internal/recovery"
)

// interrupter cancels a command when that prints a text.
type interrupter struct {
	text   string
	cancel context.CancelFunc
}

func (i interrupter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(i.text)) {
		i.cancel()
	}
	return len(p), nil
}

// The first restore is interrupted between two revocations. The second one finds them only in the rows of the first.
func TestARestoreBringsNoRevokedKeyBack(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
		must(err)
		users := func() *directory.Directory {
			return directory.New(client.NewMeta(h.operator.Map, h.operatorsHosts.Shards), accounts, directory.Options{})
		}
		tenant := &directory.Tenant{Name: "lab"}
		_, err = users().CreateTenant(h.ctx, tenant)
		must(err)
		a, ids := tenant.Account(), []string{"deleted", "inactive", "kept"}
		_, err = users().Create(h.ctx, a, directory.User, &directory.Principal{Name: "ann", Path: "/"})
		must(err)
		for _, id := range ids {
			_, err = users().ImportKey(h.ctx, a, "ann", directory.ImportedKey{ID: id, Secret: string(bytes.Repeat([]byte("s"), 40))})
			must(err)
		}
		stream := h.createBackup()
		_, err = h.operator.Revoke(h.ctx, wire.RoleGateway, "stolen")
		must(errors.Join(err, users().DeleteKey(h.ctx, a, "ann", "deleted"), users().SetKey(h.ctx, a, "ann", "inactive", false)))
		until := h.operator.Map().Revoked
		h.wait(health.JournalLagMax)
		check := func() {
			h.wait(health.JournalLagMax)
			for _, id := range ids {
				if _, err := users().Lookup(h.ctx, id, ""); id == "kept" && err != nil || id != "kept" && !errors.Is(err, sigv4.ErrUnknownKey) {
					t.Errorf("the key %s: %v", id, err)
				}
			}
			same := func(a, b topology.Revocation) bool { return a.Name == b.Name && a.Until.Equal(b.Until) }
			if has := h.operator.Map().Revoked; len(has) != 1 || !slices.EqualFunc(has, until, same) {
				t.Errorf("the map revokes %v, want %v", has, until)
			}
		}

		h.eraseQuorum()
		h.elect()
		h.startOperator()
		time.Sleep(time.Second)
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(stream)), nil }
		ctx, cancel := context.WithCancel(h.ctx)
		defer cancel()
		run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, UnlockBackup: unlockBackup, Out: interrupter{"stays deleted", cancel}, StartHosts: func() error {
			for _, one := range h.hosts {
				h.start(one)
			}
			return nil
		}}
		if _, err := run.RestoreBackup(ctx, open); err == nil || h.operator.Map().Formed() {
			t.Errorf("the interrupted restore lets the cluster serve: %v", err)
		}
		run.StartHosts = func() error { return nil }
		if _, err := run.RestoreBackup(h.ctx, open); err != nil {
			t.Error(err)
		}
		check()
		h.restoreFrom(stream)
		check()
	})
}

// The backup is from before the journal was encrypted, and that key is lost.
func TestARestoreWithoutTheJournalsKeyNeedsConsent(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		stream := h.createBackup()
		h.beginHidingNames()
		h.write("patient", 3)
		_, err := h.operator.Revoke(h.ctx, wire.RoleGateway, "stolen")
		must(err)
		accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
		must(err)
		users := directory.New(client.NewMeta(h.operator.Map, h.operatorsHosts.Shards), accounts, directory.Options{})
		_, err = users.CreateTenant(h.ctx, &directory.Tenant{Name: "lab"})
		must(err)
		h.wait(2 * health.JournalLagMax)
		h.change(func() { h.keysOffered = false })

		h.eraseQuorum()
		h.elect()
		h.startOperator()
		time.Sleep(time.Second)
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(stream)), nil }
		var out strings.Builder
		run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, Out: &out, StartHosts: func() error {
			for _, one := range h.hosts {
				h.start(one)
			}
			return nil
		}}
		if _, err := run.RestoreBackup(h.ctx, open); err == nil || !strings.Contains(err.Error(), "--accept-missing-keys") {
			t.Errorf("without consent: %v", err)
		}
		run.StartHosts, run.AcceptMissingKeys = func() error { return nil }, true
		if _, err := run.RestoreBackup(h.ctx, open); err != nil || !strings.Contains(out.String(), "Repeat them") {
			t.Errorf("with consent: %v\n%s", err, &out)
		}
	})
}

func TestARevocationOnFullDisksSurvivesTheStateDirectories(t *testing.T) {
	for name, shape := range map[string]Shape{"one disk": oneDisk, "three hosts": threeHosts} {
		for _, then := range []string{"recover", "restart and recover", "restore", "free space and recover"} {
			t.Run(name+", "+then, func(t *testing.T) {
				runHistories(t, shape, func(h *histories) { h.revokeOnFullDisks(then) })
			})
		}
	}
}

func (h *histories) revokeOnFullDisks(then string) {
	accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
	must(err)
	users := func() *directory.Directory {
		return directory.New(client.NewMeta(h.operator.Map, h.operatorsHosts.Shards), accounts, directory.Options{})
	}
	h.beginHidingNames()
	tenant := &directory.Tenant{Name: "lab"}
	_, err = users().CreateTenant(h.ctx, tenant)
	must(err)
	a, ids := tenant.Account(), []string{"deleted", "inactive", "activated", "kept"}
	_, err = users().Create(h.ctx, a, directory.User, &directory.Principal{Name: "ann", Path: "/"})
	must(err)
	for _, id := range ids {
		_, err = users().ImportKey(h.ctx, a, "ann", directory.ImportedKey{ID: id, Secret: strings.Repeat("s", 40)})
		must(err)
	}
	stream := h.createBackup()
	h.wait(time.Minute)

	h.cram(1)
	_, err = h.operator.Revoke(h.ctx, wire.RoleGateway, "stolen")
	must(err)
	h.wait(health.JournalLagMax)
	must(users().ForRemoval().SetKey(h.ctx, a, "ann", "activated", false))
	must(users().ForRemoval().DeleteKey(h.ctx, a, "ann", "deleted"))
	h.wait(health.JournalLagMax)
	if then == "restart and recover" {
		for range 3 {
			for _, one := range h.hosts {
				h.crash(one, 0)
				h.start(one)
			}
			h.wait(time.Minute)
		}
	}
	if n, copies := len(h.pieces("/access/"))+len(h.pieces("/certificates/")), h.operator.Map().Settings.JournalCopies().Pieces(); n != 2*copies {
		h.t.Errorf("the disks have %d pieces of revocation records, want two records of %d", n, copies)
	}
	must(users().ForRemoval().SetKey(h.ctx, a, "ann", "inactive", false))
	if _, n := h.showing("inactive"); n > 0 {
		h.t.Errorf("%d pieces of the journal show the id of an access key", n)
	}

	switch then {
	case "restore":
		h.eraseQuorum()
		h.cram(-1)
		h.restoreFrom(stream)
	case "free space and recover":
		h.cram(-1)
		h.wait(10 * time.Minute)
		must(users().SetKey(h.ctx, a, "ann", "activated", true))
		h.wait(health.JournalLagMax)
		if n := len(h.pieces("/access/")) + len(h.pieces("/certificates/")); n > 0 {
			h.t.Errorf("%d pieces of revocation records are left", n)
		}
		h.recoverFromDisks()
	default:
		found := h.examineDisks()
		h.cram(-1)
		h.restoreFindings(found)
	}
	h.wait(health.JournalLagMax)
	for _, id := range ids {
		works := id == "kept" || id == "activated" && then == "free space and recover"
		if _, err := users().Lookup(h.ctx, id, ""); works && err != nil || !works && !errors.Is(err, sigv4.ErrUnknownKey) {
			h.t.Errorf("the key %s: %v", id, err)
		}
	}
	if has := h.operator.Map().Revoked; len(has) != 1 || has[0].Name != "stolen" {
		h.t.Errorf("the map revokes %v", has)
	}
}

// The account's deletion has space on full disks, and that of its bucket has none.
func TestADeletedAccountReturnsSuspendedWithItsBucket(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
		must(err)
		users := func() *directory.Directory {
			return directory.New(client.NewMeta(h.operator.Map, h.operatorsHosts.Shards), accounts, directory.Options{})
		}
		owner, other := &directory.Tenant{Name: "lab"}, &directory.Tenant{Name: "empty"}
		for _, tenant := range []*directory.Tenant{owner, other} {
			_, err = users().CreateTenant(h.ctx, tenant)
			must(err)
		}
		must(h.s3.CreateBucket(h.ctx, owner.Account().Canonical, "samples", ""))
		h.wait(time.Minute)
		h.cram(1)
		h.wait(health.JournalLagMax)
		must(h.s3.DeleteBucket(h.ctx, "samples"))
		for _, tenant := range []*directory.Tenant{owner, other} {
			_, err = users().DeleteTenant(h.ctx, tenant.Name, func(context.Context, string) error { return nil })
			must(err)
		}
		h.wait(health.JournalLagMax)
		for _, one := range h.hosts {
			h.crash(one, 0)
			h.change(func() { one.eraseState(); h.wipe(one) })
		}
		h.cram(-1)
		for _, one := range h.hosts {
			h.start(one)
		}
		h.wait(time.Minute)
		h.recoverShards()

		if got, err := users().FindTenant(h.ctx, "lab"); err != nil || got.State != directory.Tenant_SUSPENDED || len(got.RootKeys) > 0 {
			t.Errorf("the bucket's owner is %v: %v", got, err)
		}
		if _, err := users().Lookup(h.ctx, owner.RootKeys[0], ""); !errors.Is(err, sigv4.ErrUnknownKey) {
			t.Errorf("its root key: %v", err)
		}
		if got, err := users().FindTenant(h.ctx, other.Id); err != nil || got.State != directory.Tenant_DELETED {
			t.Errorf("the account without a bucket is %v: %v", got, err)
		}
		if err := h.s3.CreateBucket(h.ctx, owner.Account().Canonical, "further", ""); err != nil {
			t.Errorf("the account cannot own a new bucket: %v", err)
		}
	})
}
