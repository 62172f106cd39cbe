package drives

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/topology"
)

// Plain dm-crypt, VeraCrypt and a tar archive have no signature. The test leaves out "auto", which would match real devices.
func TestUnknownContentIsOverwrittenOnlyWithConsent(t *testing.T) {
	contents := map[string][]byte{"": nil, "no known format": []byte("what wipefs leaves"), "looks encrypted": noise()}
	commands := []string{"claim DEVICE", "claim --all-blank", "replace DEVICE", "replace", "replace --yes", "replace, confirmed",
		"claim --accept-erasure DEVICE", "replace --accept-erasure DEVICE"}
	for kind, content := range contents {
		for _, command := range commands {
			for _, configured := range []string{"sd*", "sda"} {
				t.Run(fmt.Sprintf("%s, %s, %s", kind, command, configured), func(t *testing.T) {
					h := hostWithContent(t, content, configured)
					err := h.runClaim(t, command)
					want := content == nil || strings.Contains(command, "--accept-erasure")
					state := examine(t.Context(), h.path, ashlar.ClusterID{1}).State
					if claimed := state == diskmgr.Ours; claimed != want || (err == nil) != (want || command == "claim --all-blank") {
						t.Errorf("claimed %t, want %t: %v", claimed, want, err)
					}
					said := fmt.Sprint(&h.said, err)
					if strings.Contains(said, "--accept-erasure sda") == want || !want && !strings.Contains(said, kind) {
						t.Errorf("want a claim: %t; it printed:\n%s", want, said)
					}
					if command == "claim --all-blank" && strings.Contains(said, "No device was claimed") == want {
						t.Errorf("want a claim: %t; it printed:\n%s", want, said)
					}
					if some, _ := Leftovers(h.path); !want && !some {
						t.Error("the content is gone")
					}
				})
			}
		}
	}
}

func TestTheOperatorLearnsWhichBlankDeviceLooksEncrypted(t *testing.T) {
	h := hostWithContent(t, noise(), "sd*")
	other := filepath.Join(h.Config.Dir, "sdb")
	must(t, blockdev.Create(other, diskmgr.DeviceBytesMin, true))
	c := Claim{Host: h.Host}
	_, err := c.chooseDrive(t.Context(), &topology.Map{Disks: []topology.Disk{{Name: "b1/d01"}}}, 0, "", nil)
	want := "name one of " + h.path + " (looks encrypted or shredded, and may hold data), " + other
	if err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("replace: %v, want %q", err, want)
	}

	declined := errors.New("no")
	h.Confirm = func(string) error { return declined }
	if err := h.BurnIn(t.Context(), h.path); !errors.Is(err, declined) || !strings.Contains(h.said.String(), "looks encrypted") {
		t.Errorf("test: %v; it printed:\n%s", err, &h.said)
	}
	h.Confirm, h.Unattended = func(string) error { return nil }, true
	if err := h.BurnIn(t.Context(), h.path); err == nil || !strings.Contains(err.Error(), "without --yes") {
		t.Errorf("test --yes: %v", err)
	}
}

func TestAFailedReadDoesNotCountAsZeros(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sda")
	must(t, os.WriteFile(path, make([]byte, ashlar.MiB/2), 0o600)) // the read ends early
	if some, random := Leftovers(path); !some || random {
		t.Errorf("some %t, random %t", some, random)
	}
}

func noise() []byte {
	content := make([]byte, ashlar.MiB)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // never fails
	return content
}

func hostWithContent(t *testing.T, content []byte, configured string) *testHost {
	h := newTestHost(t, diskmgr.DeviceBytesMin)
	must(t, os.WriteFile(h.path, content, 0o600))
	must(t, os.Truncate(h.path, diskmgr.DeviceBytesMin))
	h.Config.Disks = []string{filepath.Join(h.Config.Dir, configured)}
	return h
}

// runClaim plays an operator who answers no, unless the command says otherwise.
func (h *testHost) runClaim(t *testing.T, command string) error {
	cluster := &fakeCluster{m: topology.Map{
		Cluster: ashlar.ClusterID{1}, Hosts: []topology.Host{{ID: 1, Name: "b1"}},
		Disks: []topology.Disk{{ID: ashlar.DiskID{1}, Host: 1, Name: "b1/d01", State: topology.DiskOut}},
	}}
	c := Claim{Host: h.Host}
	if strings.Contains(command, "--accept-erasure") {
		c.Erase = "sda"
	}
	c.Unattended = strings.HasSuffix(command, "--yes")
	if !c.Unattended && !strings.HasSuffix(command, "confirmed") {
		c.Confirm = func(string) error { return errors.New("no") }
	}
	if strings.HasPrefix(command, "claim") {
		return c.claimAll(t.Context(), cluster, []string{h.path}, strings.HasSuffix(command, "--all-blank"))
	}
	var named []string
	if strings.HasSuffix(command, "DEVICE") {
		named = []string{h.path}
	}
	drive, err := c.chooseDrive(t.Context(), &cluster.m, 0, "", named)
	must(t, err)
	_, err = c.claimSuccessor(t.Context(), cluster, nil, 0, drive)
	return err
}
