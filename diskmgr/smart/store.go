package smart

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
)

const (
	// Dir is where the files lie.
	Dir = "/run/ashlar/smart"
	// Version is that of the files.
	Version = 1
	// MaxAge is when facts are no longer believed: four times what the timer waits.
	MaxAge = 2 * time.Hour

	fileBytesMax = 64 * ashlar.KiB
)

// path is the file of a disk. What could mean something to a file system is replaced.
func path(dir, disk string) string {
	name := strings.Map(func(r rune) rune {
		if r == '-' || r == '_' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' {
			return r
		}
		return '_'
	}, disk)
	return filepath.Join(dir, name+".json")
}

// Write puts the facts of the disk with that id in their place: whoever reads
// sees the old ones or the new.
func Write(dir, disk string, f Facts) error {
	const op = "smart: write"
	if disk == "" {
		return ashlar.E(op, "", ashlar.Invalid, errors.New("the disk has no id"))
	}
	b, err := json.Marshal(f)
	if err != nil {
		return ashlar.E(op, disk, ashlar.Internal, err)
	}
	if err := ashlar.WriteFile(path(dir, disk), append(b, '\n'), 0o644); err != nil {
		return ashlar.E(op, disk, ashlar.Unavailable, err)
	}
	return nil
}

// Read returns what the disk with that id said last, if that was taken or repeated
// not longer than MaxAge before now. Whatever else is wrong means that nothing
// is known, which is no error.
func Read(dir, disk string, now time.Time) (Facts, bool) {
	name := path(dir, disk)
	info, err := os.Stat(name)
	if disk == "" || err != nil || !info.Mode().IsRegular() || info.Size() > fileBytesMax {
		return Facts{}, false
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return Facts{}, false
	}
	f, err := decode(b)
	age := now.Sub(cmp.Or(f.Repeated, f.Taken))
	return f, err == nil && age <= MaxAge && age >= -MaxAge
}

func decode(b []byte) (Facts, error) {
	var f Facts
	if err := json.Unmarshal(b, &f); err != nil {
		return Facts{}, err
	}
	if f.Version != Version {
		return Facts{}, fmt.Errorf("version %d", f.Version)
	}
	for _, n := range []*int64{&f.Reallocated, &f.Pending, &f.Uncorrectable, &f.LinkCRC, &f.Wear, &f.Temperature} {
		*n = max(*n, Unknown)
	}
	return f, nil
}
