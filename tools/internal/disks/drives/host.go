package drives

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/probe"
	placement "ashlar/placement/client"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// Host is this machine, and the operator at it.
type Host struct {
	// Config is zero on a machine without a daemon.
	Config daemon.Config
	// ConfigFile is where a change of Config.Disks is saved. It is empty if that would not last.
	ConfigFile string
	Out        io.Writer
	Progress   *ui.Progress
	// Confirm returns an error unless the operator agrees.
	Confirm func(question string) error
	// Unattended says that Confirm agrees without showing the question to anybody first.
	Unattended bool
	// AtTerminal says that a person can answer. Otherwise a question stops a script that lacks --yes.
	AtTerminal bool
	// Wrap, if set, replaces the I/O of the devices that are grown, released or tested. It is for simulations.
	Wrap func(blockdev.IO) blockdev.IO

	paths func(string) []string // replaces Paths in tests
}

func rejected(format string, args ...any) error { return exit.Errorf(exit.Rejected, format, args...) }

var errNoConfig = exit.Errorf(exit.Usage, "this needs the daemon's configuration: name its file with --config")

func (h *Host) dial(ctx context.Context) (*connect.Quorum, error) {
	if len(h.Config.Placement) == 0 {
		return nil, errNoConfig
	}
	return connect.Target{Members: slices.Concat(h.Config.Placement, placement.Announced(h.Config.TLSDir))}.Dial(ctx)
}

func examine(ctx context.Context, path string, cluster ashlar.ClusterID) diskmgr.Found {
	return diskmgr.Examine(ctx, []string{diskmgr.FileOf(path)}, cluster)[0]
}

// isDiskName tells HOST/dNN from the path of a device.
func isDiskName(arg string) bool { return !filepath.IsAbs(arg) && Missing(arg) }

// describe names a drive so that an operator can compare it with the one that is meant.
func describe(d probe.Device) string {
	if diskmgr.InDirectory(d.Path) {
		if dir, err := diskmgr.StatDirectory(filepath.Dir(d.Path)); err == nil {
			return ui.Escape(fmt.Sprintf("%s (on the %s file system at %s)", dir.Path, dir.Mount.Type, dir.Mount.Point))
		}
	}
	facts := []string{ashlar.FormatSize(d.Bytes)}
	for _, fact := range [][2]string{{"", d.Model}, {"serial ", d.Serial}, {"drive bay ", d.Slot}} {
		if fact[1] != "" {
			facts = append(facts, fact[0]+fact[1])
		}
	}
	return ui.Escape(d.Path + " (" + strings.Join(facts, ", ") + ")")
}

func checkConsent(f diskmgr.Found, serial string) error {
	if name := diskmgr.ConsentName(f.Device); serial != name {
		return rejected("the drive to erase is named as %q, but %s is %q", serial, f.Device.Path, name)
	}
	return nil
}

// Held is a device that this process has opened exclusively.
type Held struct {
	blockdev.IO
	io.Closer
}

func (h *Host) hold(path string) (*Held, error) {
	dev, err := blockdev.OpenWith(path, blockdev.Options{Engine: blockdev.EnginePread})
	if err != nil {
		return nil, exit.RejectedIf(err, ashlar.Busy)
	}
	others, err := h.holdOtherPaths(path)
	if err != nil {
		dev.Close()
		return nil, exit.RejectedIf(err, ashlar.Busy)
	}
	if h.Wrap != nil {
		return &Held{h.Wrap(dev), append(others, dev)}, nil
	}
	return &Held{dev, append(others, dev)}, nil
}

// holdBlank holds a device, and rejects it unless it is blank then.
func (h *Host) holdBlank(ctx context.Context, path string) (*Held, diskmgr.Found, error) {
	if diskmgr.InDirectory(diskmgr.FileOf(path)) {
		return nil, diskmgr.Found{}, exit.Errorf(exit.Usage, "%s is no device", path)
	}
	dev, err := h.hold(path)
	f := examine(ctx, path, ashlar.ClusterID{})
	if f.State == diskmgr.Blank {
		return dev, f, err
	}
	if err == nil {
		dev.Close()
	}
	return nil, f, rejected("%s is not a blank device: %s", path, f.Why)
}

// closeTimeout is how long a daemon may take to close a disk that was borrowed.
const closeTimeout = time.Minute

// holdBorrowed waits until the daemon has closed a disk, and returns its device and its present label.
func (h *Host) holdBorrowed(ctx context.Context, path string, id ashlar.DiskID) (*Held, label.Label, error) {
	dev, err := h.hold(path) // each attempt waits for a moment
	for end := time.Now().Add(closeTimeout); ashlar.Is(err, ashlar.Busy) && ctx.Err() == nil; dev, err = h.hold(path) {
		if h.Config.Dir == "" {
			return nil, label.Label{}, fmt.Errorf("%s is in use, so %w", path, errNoConfig)
		}
		if time.Now().After(end) {
			return nil, label.Label{}, fmt.Errorf("%w. If that is a daemon that has run since before an upgrade, restart it", err)
		}
	}
	if err != nil {
		return nil, label.Label{}, err
	}
	l, _, err := label.Read(dev)
	if err == nil && l.Disk != id {
		err = rejected("another disk is at %s now: repeat the command", path)
	}
	if err != nil {
		dev.Close()
		return nil, l, err
	}
	return dev, l, nil
}
