package drives

// "disks" in daemon.toml is the only list of a host's disks, so a recovery and an older release find them too.
// The commands edit it in place, and the running daemon reads it again.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/pelletier/go-toml/v2/unstable"
	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/settings"
)

// FollowDisks returns the function for daemon.Options.Disks. While the file is invalid, the last list stays.
func FollowDisks(file string, disks []string) func() []string {
	var mu sync.Mutex
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
			return disks
		}
		var cfg daemon.Config
		if _, err := settings.Read(file, &cfg); err == nil && len(cfg.Disks) > 0 {
			disks = cfg.Disks
		}
		return disks
	}
}

func (h *Host) isConfigured(path string) bool {
	places, _, _ := Places(h.Config.Disks) // at worst, the path gets a second entry
	return among(places, path)
}

// patternChars have a meaning in an entry of "disks".
const patternChars = `*?[\`

// checkConfigurable rejects a path that the daemon would not find after configure.
func (h *Host) checkConfigurable(path string) error {
	switch {
	case h.isConfigured(path):
		return nil
	case h.ConfigFile == "":
		return exit.Errorf(exit.Usage, "%s is not among the disks of this container: attach it at a path that matches %s", path, strings.Join(h.Config.Disks, " or "))
	case strings.ContainsAny(path, patternChars) || ui.Escape(path) != path:
		return exit.Errorf(exit.Usage, "%q: use a path without control characters and %s", path, patternChars)
	}
	if err := unix.Access(filepath.Dir(Resolve(h.ConfigFile)), unix.W_OK); err != nil {
		return exit.Errorf(exit.Usage, "%s is not in \"disks\" of %s, which cannot be changed (%v): add it there first", path, h.ConfigFile, err)
	}
	return nil
}

// configure adds a path to "disks", unless it matches already.
func (h *Host) configure(path string) error {
	if err := h.checkConfigurable(path); err != nil || h.isConfigured(path) {
		return err
	}
	entry, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	entries := Entries(LinkDir, Paths(entry))
	entry = strings.Join(entries, ", ")
	if err := h.editDisks(func(disks []string) []string { return append(disks, entries...) }); err != nil {
		return fmt.Errorf("%w: add %s to \"disks\" of %s yourself", err, entry, h.ConfigFile)
	}
	fmt.Fprintf(h.Out, "added    %s to \"disks\" in %s\n", entry, h.ConfigFile)
	return nil
}

// expectRemoval turns the entry that names an old drive into a pattern that matches only it. The daemon then
// uses the drive while it is there, and does not miss it afterwards. The entry of the successor stays.
func (h *Host) expectRemoval(ctx context.Context, old, successor string) {
	if h.ConfigFile == "" {
		return
	}
	if _, _, err := Places(h.Config.Disks); err != nil && old == "" { // mayName would have to read each entry
		h.adviseRemoval(err)
		return
	}
	entries := slices.DeleteFunc(slices.Clone(h.Config.Disks), func(entry string) bool {
		return successor != "" && mayName(ctx, entry, successor) || !mayName(ctx, entry, old)
	})
	if len(entries) == 0 {
		return
	}
	entry, err := entries[0], errors.New("several entries could be meant")
	if len(entries) == 1 {
		err = h.editDisks(func(disks []string) []string {
			if i := slices.Index(disks, entry); i >= 0 {
				disks[i] = optional(entry)
			}
			return disks
		})
	}
	if err != nil {
		h.adviseRemoval(err)
		return
	}
	fmt.Fprintf(h.Out, "changed  %s to the pattern %s in %s, so that it may be absent\n", entry, optional(entry), h.ConfigFile)
}

func (h *Host) adviseRemoval(cause error) {
	fmt.Fprintf(h.Out, "Remove the old drive from \"disks\" in %s yourself, once it is gone: %v\n", h.ConfigFile, cause)
}

// mayName reports whether an entry names exactly the drive at a path. If that is unknown, any entry may that
// leads to nothing usable.
func mayName(ctx context.Context, entry, path string) bool {
	switch {
	case entry == "", entry == diskmgr.Auto, strings.ContainsAny(entry, patternChars):
		return false
	case path == "":
		return examine(ctx, entry, ashlar.ClusterID{}).State == diskmgr.NotOurs
	}
	return resolveInTime(entry) == resolveInTime(path) || filepath.Join(entry, diskmgr.DiskFile) == path
}

// optional puts the last character of a path into brackets.
func optional(path string) string {
	chars := []rune(filepath.Clean(path))
	last := string(chars[len(chars)-1])
	if strings.Contains("]^-", last) {
		last = `\` + last
	}
	return string(chars[:len(chars)-1]) + "[" + last + "]"
}

// editDisks changes or appends entries of "disks" in the file. It keeps the other text, the owner and the mode.
func (h *Host) editDisks(edit func([]string) []string) error {
	file := Resolve(h.ConfigFile)
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil { // two drives may be replaced at once
		return err
	}
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	text, err := textfile.Read(file)
	if err != nil {
		return err
	}
	text, disks, err := withDisks(text, edit)
	if err != nil {
		return err
	}
	err = ashlar.ReplaceFile(file, info.Mode().Perm(), func(f *os.File) error {
		owner := info.Sys().(*syscall.Stat_t)
		_, err := f.Write(text)
		return errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)))
	})
	if err == nil {
		h.Config.Disks = disks
	}
	return err
}

// withDisks returns a configuration and its list after an edit.
func withDisks(text []byte, edit func([]string) []string) (_ []byte, after []string, _ error) {
	var before []string
	var places []unstable.Range
	var parser unstable.Parser
	for parser.Reset(text); parser.NextExpression(); {
		e := parser.Expression()
		if e.Kind != unstable.KeyValue {
			break
		}
		if key := e.Key(); !key.Next() || !strings.EqualFold(string(key.Node().Data), "disks") {
			continue
		}
		for entries := e.Value().Children(); entries.Next(); {
			before = append(before, string(entries.Node().Data))
			places = append(places, entries.Node().Raw)
		}
	}
	if err := parser.Error(); err != nil || len(before) == 0 {
		return nil, nil, errors.Join(errors.New("the file has no valid list of disks"), err)
	}
	after = edit(slices.Clone(before))
	for i, entry := range slices.Backward(after) {
		place := places[min(i, len(places)-1)]
		from, to := int(place.Offset), int(place.Offset+place.Length)
		if i >= len(before) {
			text = slices.Insert(text, to, []byte(", "+strconv.Quote(entry))...)
		} else if entry != before[i] {
			text = slices.Replace(text, from, to, []byte(strconv.Quote(entry))...)
		}
	}
	return text, after, nil
}
