package container

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/setup"
)

// folderPoll finds the folders that inotify does not report, as on a volume that another machine shares.
const folderPoll = 5 * time.Second

// bucketsWaitMax is short, because a store that cannot create its buckets must still pass a liveness probe.
const bucketsWaitMax = 15 * time.Second

// announceBuckets closes bucketsCreated. A process runs one container, with its gateway.
var (
	bucketsCreated  = make(chan struct{})
	announceBuckets = sync.OnceFunc(func() { close(bucketsCreated) })
)

// BucketsWait returns a function that waits until the buckets of the start exist, but at
// most until 15 seconds after this call.
func BucketsWait() func(context.Context) {
	limit := time.Now().Add(bucketsWaitMax)
	return func(ctx context.Context) {
		_ = ashlar.SleepUnless(ctx, time.Until(limit), bucketsCreated) // the caller sees the end of ctx itself
	}
}

// addFolderBuckets notes a bucket for each folder in the first path that it has not seen yet.
func (c *container) addFolderBuckets() {
	first := c.env.minio.Paths[0]
	entries, _ := os.ReadDir(first) // without a volume it may not exist
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(first, e.Name())
		if _, err := s3.ParseBucket(name); err != nil || !e.IsDir() || slices.Contains(volumeFolders, filepath.Join(volumeDir, name)) {
			continue
		}
		if !slices.Contains(c.filledFolders, name) && !setup.IsEmpty(path) {
			c.filledFolders = append(c.filledFolders, name)
			c.Say("Warning: the files in %s are not served. To load them, run `ashlar import %[1]s --bucket %s` in the container.", path, name)
		}
		if slices.Contains(c.folders, name) {
			continue
		}
		c.folders = append(c.folders, name)
		c.env.buckets = append(c.env.buckets, minioserver.Bucket{Name: name})
		if isMountPoint(path) {
			c.Say("Warning: %s is a volume of its own, but the objects of the bucket %s are stored in %s.", path, name, c.home)
		}
	}
}

// followFolders creates the buckets of new folders until ctx ends. Nothing else may write the record meanwhile.
func (c *container) followFolders(ctx context.Context) error {
	for changed := c.watchDirectory(ctx, c.env.minio.Paths[0]); ; {
		c.addFolderBuckets()
		if err := c.createBuckets(ctx); err != nil && ctx.Err() == nil { // a full volume must not stop the reads
			c.Say("The bucket of a new folder was not recorded: %v", err)
		}
		if err := ashlar.SleepUnless(ctx, ashlar.PollPause(ctx, folderPoll), changed); err != nil {
			return err
		}
	}
}

// watchDirectory signals new entries until ctx ends. The channel is never closed, and nil without inotify.
func (c *container) watchDirectory(ctx context.Context, dir string) <-chan struct{} {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil
	}
	events := os.NewFile(uintptr(fd), "inotify")
	if _, err := unix.InotifyAddWatch(fd, dir, unix.IN_CREATE|unix.IN_MOVED_TO); err != nil {
		events.Close()
		return nil
	}
	context.AfterFunc(ctx, func() { events.Close() })
	changed := make(chan struct{}, 1)
	c.background.Go(func() {
		for buffer := make([]byte, 4096); ; {
			if _, err := events.Read(buffer); err != nil {
				return
			}
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	})
	return changed
}
