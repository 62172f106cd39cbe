package installed

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/bench/measure"
	"ashlar/bench/peers"
)

const (
	// usedBytesMax is the size of the servers' files beyond which the next round gets empty
	// servers. They keep deleted objects for minutes.
	usedBytesMax = 8 * ashlar.GiB
	// freeBytesMin is the free space that a turn needs.
	freeBytesMin = 4 * ashlar.GiB

	// The servers are quiet if they use at most quietCPU in quietPeriod.
	quietCPU    = 20 * time.Millisecond
	quietPeriod = 100 * time.Millisecond
	settleMax   = 2 * time.Second
)

// BeforeRound returns the servers for the next round. If their files have grown large, it first
// replaces all of them with empty ones.
func (s *Servers) BeforeRound(ctx context.Context) ([]peers.Server, error) {
	used, err := allocatedBytes(s.dir)
	if err == nil && used > usedBytesMax {
		s.options.Progress(fmt.Sprintf("the servers' files take %s; restarting with empty disks", ashlar.FormatSize(used)))
		if err = s.Stop(); err == nil {
			err = s.start(ctx)
		}
	}
	return s.All(), err
}

// allocatedBytes returns the space that a file takes, or the files below a directory.
func allocatedBytes(root string) (sum int64, err error) {
	err = eachFile(root, func(path string) error {
		var stat unix.Stat_t
		err := unix.Stat(path, &stat)
		sum += stat.Blocks * 512
		return err
	})
	return sum, err
}

// Settle keeps the work of one turn out of the next. It waits a limited time for the servers to
// become quiet, and flushes what they have left in the page cache.
func (s *Servers) Settle(ctx context.Context) error {
	var pids []int
	for _, d := range s.sides {
		if d.degraded {
			return fmt.Errorf("%s has not rebuilt the disk that it lost, so its further turns would not be comparable", d.Name)
		}
		pids = append(pids, d.PIDs...)
	}
	// A server that has ended counts as quiet: its turns report it.
	before, _ := measure.FamiliesUsage(pids)
	for range settleMax / quietPeriod {
		if err := ashlar.Sleep(ctx, quietPeriod); err != nil {
			return err
		}
		after, _ := measure.FamiliesUsage(pids)
		if after.CPU-before.CPU <= quietCPU {
			break
		}
		before = after
	}
	dir, err := os.Open(s.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	var stat unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &stat); err != nil {
		return fmt.Errorf("free space in %s: %w", s.dir, err)
	}
	if free := int64(stat.Bavail) * int64(stat.Bsize); free < freeBytesMin {
		return fmt.Errorf("only %s are free in %s, and a turn needs %s: choose another --start-in, or a shorter --duration",
			ashlar.FormatSize(free), s.options.Dir, ashlar.FormatSize(freeBytesMin))
	}
	return os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd())))
}
