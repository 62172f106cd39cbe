package setup

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/tools/internal/disks/drives"
)

func TestRecoverFromADirectory(t *testing.T) {
	startsServices(t)
	s, dir, sibling := newServer(t, "a", 0), t.TempDir(), t.TempDir()
	s.withGateway = true
	s.rejects(t, Options{Disks: []string{dir}, Directory: drives.DirectoryOptions{Capacity: ashlar.MiB, AcceptNoFlush: true}}, "from 1GiB")
	res := s.must(t, Options{Disks: []string{dir, sibling}, Directory: drives.DirectoryOptions{Capacity: ashlar.GiB, AcceptNoFlush: true}})
	if config := s.file(t, "daemon.toml"); !IsEmpty(sibling) || strings.Contains(config, sibling) || !strings.Contains(config, dir) {
		t.Errorf("one file system is not one disk:\n%s", config)
	}
	s.s3(t, res, http.MethodPut, "photos")
	s.s3(t, res, http.MethodPut, "photos/a")
	s.awaitJournal(t)
	keyring := filepath.Join(s.loseSystemDisk(t), KeyringFile)

	check(t, (&drives.Host{Out: t.Output()}).Grow(t.Context(), dir, 2*ashlar.GiB))
	s.rejects(t, Options{Disks: []string{dir}}, "is not blank")
	s.rejects(t, Options{Disks: []string{sibling}, Recover: true, Keyring: keyring}, "has no disk of an Ashlar cluster")
	s.s3(t, s.must(t, Options{Disks: []string{dir}, Recover: true, Keyring: keyring}), http.MethodGet, "photos/a")
}

func TestADirectoryThatWasUnmountedDuringSetup(t *testing.T) {
	dir := t.TempDir()
	r := &Installer{Record: &Record{Unclaimed: []Disk{{Path: drives.Resolve(dir), Bytes: ashlar.GiB, Mount: dir}}}}
	if _, err := r.createDiskFiles(); !ashlar.Is(err, ashlar.Denied) || !IsEmpty(dir) {
		t.Error(err)
	}
}
