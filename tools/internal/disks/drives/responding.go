package drives

// A disk can be on a file system that hangs, such as a share whose server is down. Commands ask here first, and then
// touch only the paths that have responded.

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr"
	"ashlar/internal/timedpath"
	"ashlar/tools/internal/cli/ui"
)

// Places is diskmgr.Places without the paths that do not respond, which the error names. A disk may be at any of
// them. So a caller that chooses storage, or concludes that a disk is absent, must fail with the error.
func Places(patterns []string) (paths []string, named map[string]bool, err error) {
	paths, named, hung := diskmgr.PlacesInTime(patterns)
	hung = append(hung, hungAmong(paths)...)
	paths = slices.DeleteFunc(paths, func(path string) bool {
		return slices.Contains(hung, path) || slices.Contains(hung, shownPath(path))
	})
	return paths, named, noResponse(hung)
}

// CheckResponding rejects paths that the operator has named, unless all respond.
func CheckResponding(paths ...string) error { return noResponse(hungAmong(paths)) }

// hungAmong uses statfs, because the kernel may answer a stat from its cache.
func hungAmong(paths []string) []string {
	hung := make([]string, len(paths))
	var wg sync.WaitGroup
	for i, path := range paths {
		wg.Go(func() {
			_, err := timedpath.Look(shownPath(path), func(shown string) (about unix.Statfs_t, err error) {
				err = errors.Join(unix.Statfs(shown, &about), unix.Statfs(path, &about)) // the file may be a link
				return about, err
			})
			if errors.Is(err, timedpath.ErrNoResponse) {
				hung[i] = shownPath(path)
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(hung, func(path string) bool { return path == "" })
}

func noResponse(hung []string) error {
	if len(hung) == 0 {
		return nil
	}
	names := strings.Join(slices.Compact(slices.Sorted(slices.Values(hung))), ", ")
	return fmt.Errorf("%s: %w. Repeat the command when it responds. If its server is lost, detach the file system with `umount -f -l -c MOUNTPOINT`",
		ui.Escape(names), timedpath.ErrNoResponse)
}

// orNameDevice adds a remedy to the error of Places, for a command that searches only if it is given no device.
func orNameDevice(err error) error {
	return fmt.Errorf("%w. If you mean a device or directory that responds, name its path", err)
}

// resolveInTime is Resolve for a comparison. A path that does not respond equals only itself.
func resolveInTime(path string) string {
	resolved, err := timedpath.Look(path, func(path string) (string, error) { return Resolve(path), nil })
	if err != nil {
		return path
	}
	return resolved
}
