package setup

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
)

// interrupted returns a server that has only its record, and whose quorum does not respond.
func interrupted(t *testing.T, rec *Record) (r *Installer, startOver func(erase string) (string, error)) {
	rec.Name, rec.Authority = "a", []byte{1, 2, 3, 4}
	rec.Plan.Large, rec.Plan.Small = ashlar.Code{K: 1}, ashlar.Code{K: 1}
	r = &Installer{Machine: &newServer(t, "a", 0).Machine, Record: rec}
	check(t, r.SaveRecord())
	return r, func(erase string) (string, error) {
		var out strings.Builder
		err := StartOver(t.Context(), r.Machine, erase, func() error { return nil }, &out)
		return out.String(), err
	}
}

func TestStartOverLeavesDisksThatWereNotAgreed(t *testing.T) {
	dir := t.TempDir()
	agreed, later := filepath.Join(dir, "agreed"), filepath.Join(dir, "later")
	r, startOver := interrupted(t, &Record{Unclaimed: []Disk{{Path: agreed, Serial: agreed}}})
	for path, listed := range map[string]bool{agreed: true, later: false} {
		found := diskmgr.Found{State: diskmgr.Ours}
		found.Device.Path, found.Device.Serial = path, path
		r.Devices = func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) { return []diskmgr.Found{found}, nil }
		if out, err := startOver(""); !ashlar.Is(err, ashlar.Denied) || strings.Contains(out, path) != listed {
			t.Errorf("%s: %v\n%s", path, err, out)
		}
	}
}

func TestStartOverAsksOnceARecoveryHasMetadata(t *testing.T) {
	r, startOver := interrupted(t, &Record{Recovery: &recoveryState{}})
	check(t, os.MkdirAll(r.heldDir(), 0o700))
	if _, err := startOver(""); err != nil || Exists(r.ConfigPath(RecordFile)) {
		t.Fatalf("before the daemon has started: %v", err)
	}
	r, startOver = interrupted(t, &Record{Recovery: &recoveryState{}})
	check(t, os.MkdirAll(r.TLSDir(DaemonService), 0o700))
	_, err := startOver("")
	if !ashlar.Is(err, ashlar.Denied) || !Exists(r.TLSDir(DaemonService)) {
		t.Fatalf("without consent: %v", err)
	}
	_, name, _ := strings.Cut(err.Error(), "--accept-erasure ")
	if r.checkConsent(name, "") == nil {
		t.Errorf("%s would erase the disks after the recovery", name)
	}
	if _, err := startOver(name); err != nil || Exists(r.TLSDir(DaemonService)) {
		t.Errorf("with consent: %v", err)
	}
}
