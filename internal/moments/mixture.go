package moments

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
)

// Mixture is a directory that an archive was unpacked over.
type Mixture struct {
	Dir string `json:"dir"`
	// Time is when the archive's service stopped or, if it had not, started. It is zero if that is unknown.
	Time time.Time `json:"time,omitzero"`
	// Exact says that the archive's files are known and complete. Otherwise Return moves all the daemon's
	// stores, and the metadata must be recovered. A placement member checks its own store.
	Exact bool `json:"exact"`
	// Extra are the files in Dir that Return moves.
	Extra []string `json:"extra"`

	service Service
	stamps  []string // those to remove
}

// Find returns the mixtures among the directories of daemons and placement members, which need not exist.
// It changes nothing.
func Find(dirs ...string) (all []Mixture, err error) {
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(dirs))) {
		for _, s := range []Service{Daemon, Placement} {
			m, err := s.find(dir)
			if err != nil {
				return nil, err
			}
			if m != nil {
				all = append(all, *m)
			}
		}
	}
	return all, nil
}

// Check rejects a mixture with kind Denied. It changes nothing.
func (s Service) Check(dir string) error {
	m, err := s.find(dir)
	if m == nil {
		return err
	}
	return ashlar.E(s.name, "", ashlar.Denied, fmt.Errorf(
		"%v. Nothing was changed. To return to that backup, run `ashlar recover`, with --state-dir if the configuration is not in /etc/ashlar", m))
}

func (s Service) find(dir string) (*Mixture, error) {
	stamps, err := s.stamps(dir)
	if err != nil || len(stamps) < 2 {
		return nil, err
	}
	inv, err := s.readInventory(dir)
	if err != nil {
		return nil, err
	}
	files, err := s.files(dir)
	if err != nil {
		return nil, err
	}
	own := slices.Index(stamps, inv.Stamp)
	m := &Mixture{Dir: dir, Time: inv.Time, Exact: inv.Stopped && own >= 0, service: s}
	own = max(own, 0)
	m.stamps = slices.Delete(stamps, own, own+1)
	for path, length := range inv.Files {
		if found, ok := files[path]; !ok || found != length {
			m.Exact = false
		}
	}
	for path := range files {
		if _, listed := inv.Files[path]; m.Exact && !listed || !m.Exact && s.onDisks {
			m.Extra = append(m.Extra, path)
		}
	}
	slices.Sort(m.Extra)
	return m, nil
}

// String says what has happened.
func (m Mixture) String() string {
	backup := "a backup that is incomplete or of a running store"
	if m.Exact {
		backup = "the backup of " + m.Time.Format("2006-01-02 15:04:05 MST")
	}
	return fmt.Sprintf("%s has files of two moments: %s was restored over other files", m.Dir, backup)
}

// Return moves the extra files to a folder in Dir, and returns its path. After an interruption, Find returns
// the mixture again. Kind Denied if the service is running.
func (m Mixture) Return() (keptIn string, err error) {
	dir, err := os.Open(m.Dir)
	if err != nil {
		return "", err
	}
	defer dir.Close()
	if errors.Is(unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		return "", ashlar.E(m.service.name, "", ashlar.Denied, fmt.Errorf(
			"%s was restored while it was in use: stop the services or the container, and restore the backup again", m.Dir))
	}
	keptIn = filepath.Join(m.Dir, "set-aside-"+time.Now().UTC().Format("20060102T150405.000"))
	for _, path := range slices.Concat(m.Extra, m.stamps) {
		target := filepath.Join(keptIn, path)
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return "", err
		}
		if err := ashlar.RenameFile(filepath.Join(m.Dir, path), target); err != nil {
			return "", err
		}
	}
	return keptIn, nil
}
