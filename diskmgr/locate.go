package diskmgr

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/probe"
	"ashlar/internal/timedpath"
)

// Auto, in place of a path, means every block device of this machine.
const Auto = "auto"

// Places returns the devices and files that the patterns stand for now: a path
// for itself, whether it is there or not, a glob for what it matches, Auto for
// every whole block device. A device that several patterns or links reach is
// returned once. A directory stands for its disk file. Named says of each whether
// a pattern named it exactly.
func Places(patterns []string) (paths []string, named map[string]bool) {
	glob := func(pattern string) []string {
		matches, _ := filepath.Glob(pattern) // sorted; a malformed pattern matches nothing
		return matches
	}
	return places(patterns, lookups{glob, FileOf, filepath.EvalSymlinks})
}

// PlacesInTime is Places, but does not wait for a file system that hangs, and leaves out what a glob would match
// there. Hung has what did not respond. Unless it is empty, the result does not show that a disk is absent.
func PlacesInTime(patterns []string) (paths []string, named map[string]bool, hung []string) {
	glob := func(pattern string) []string {
		matches, skipped := timedpath.Glob(pattern)
		hung = append(hung, skipped...)
		return matches
	}
	fileOf := func(path string) string {
		file, hangs := fileOfInTime(path)
		if hangs {
			hung = append(hung, path)
		}
		return file
	}
	paths, named = places(patterns, lookups{glob, fileOf, timedpath.EvalSymlinks})
	return paths, named, hung
}

// FileOfInTime is FileOf, but takes a path whose file system does not respond for a directory.
func FileOfInTime(path string) string {
	file, _ := fileOfInTime(path)
	return file
}

func fileOfInTime(path string) (file string, hangs bool) {
	info, err := timedpath.Stat(path)
	hangs = errors.Is(err, timedpath.ErrNoResponse)
	if err == nil && info.IsDir() || hangs && !InDirectory(path) {
		return filepath.Join(path, DiskFile), hangs
	}
	return path, hangs
}

// lookups are the questions that places asks the file systems.
type lookups struct {
	glob         func(pattern string) []string
	fileOf       func(path string) string
	evalSymlinks func(path string) (string, error)
}

func places(patterns []string, ask lookups) (paths []string, named map[string]bool) {
	named = map[string]bool{}
	seen := map[string]bool{}
	add := func(path string, exact bool) {
		path = ask.fileOf(path)
		real, err := ask.evalSymlinks(path)
		if err != nil {
			real = path
		}
		if !seen[real] {
			seen[real] = true
			paths = append(paths, path)
			named[path] = exact
		}
	}
	wide := func(p string) bool { return p == Auto || strings.ContainsAny(p, "*?[") }
	for _, p := range patterns {
		if !wide(p) {
			add(p, true)
		}
	}
	for _, p := range patterns {
		switch {
		case p == Auto:
			devices, _ := probe.Devices(os.DirFS("/")) // no sysfs, no devices
			for _, d := range devices {
				add(d.Path, false)
			}
		case wide(p):
			for _, m := range ask.glob(p) {
				add(m, false)
			}
		}
	}
	return paths, named
}

// Locate reads the labels of the devices and files, without taking hold, and
// returns where the disks of the cluster are. Paths without a label of it are
// left out, those that do not answer within lookTimeout too. Of a disk that is
// found twice, the path with the newer label is returned.
func Locate(ctx context.Context, paths []string, cluster ashlar.ClusterID) map[ashlar.DiskID]string {
	disks, _ := LocateThrough(ctx, paths, cluster, nil)
	return disks
}

// LocateThrough is Locate for disks that are opened with OpenOptions.Wrap. It reads each device
// through what wrap returns for it, unless wrap is nil. It also returns the paths at which every
// copy of a label was read, and none is there.
func LocateThrough(ctx context.Context, paths []string, cluster ashlar.ClusterID, wrap func(path string, under blockdev.IO) blockdev.IO) (disks map[ashlar.DiskID]string, unlabelled []string) {
	disks = map[ashlar.DiskID]string{}
	found, unlabelled := Survey(ctx, paths, cluster, wrap)
	for id, all := range found {
		disks[id] = all[0].Path
	}
	return disks, unlabelled
}

// Names returns the names on the labels of the cluster's disks among the paths.
func Names(ctx context.Context, paths []string, cluster ashlar.ClusterID) (names []string) {
	ours, _ := labels(ctx, paths, cluster, nil, anyLabel)
	for _, f := range ours {
		names = append(names, f.Label.Name)
	}
	return names
}

func labels(ctx context.Context, paths []string, cluster ashlar.ClusterID, wrap func(string, blockdev.IO) blockdev.IO, read func(blockdev.IO) (label.Label, error)) (all []Sighting, unlabelled []string) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	found := make(chan Sighting, len(paths)) // room for all: a late answer blocks nobody
	without := make(chan string, len(paths))
	tokens := make(chan struct{}, lookersMax)
	var lookers sync.WaitGroup
	for _, path := range paths {
		lookers.Go(func() { // ends when the device answers
			end, ok := unfinishedLooks.begin(path)
			if !ok {
				return
			}
			defer end()
			select {
			case tokens <- struct{}{}:
			case <-ctx.Done():
				return
			}
			defer func() { <-tokens }()
			switch l, err := labelAt(path, wrap, read); {
			case err == nil && l.Cluster == cluster:
				found <- Sighting{l, path}
			case ashlar.Is(err, ashlar.NotFound):
				without <- path
			}
		})
	}
	ended := make(chan struct{})
	go func() { lookers.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-ctx.Done():
	}
	for range len(found) {
		all = append(all, <-found)
	}
	for range len(without) {
		unlabelled = append(unlabelled, <-without)
	}
	return all, unlabelled
}

var errNoDevice = errors.New("no usable device is there")

// labelAt fails with the kind NotFound only for a device that it has read.
func labelAt(path string, wrap func(string, blockdev.IO) blockdev.IO, read func(blockdev.IO) (label.Label, error)) (label.Label, error) {
	dev, err := blockdev.OpenReadOnly(path)
	if err != nil {
		return label.Label{}, errNoDevice
	}
	defer dev.Close()
	if dev.Bytes() < DeviceBytesMin {
		return label.Label{}, errNoDevice
	}
	var under blockdev.IO = dev
	if wrap != nil {
		under = wrap(path, dev)
	}
	return read(under)
}

// anyLabel reads one copy. If a bad sector outlasts this search, a later one begins at another copy.
func anyLabel(dev blockdev.IO) (label.Label, error) {
	return label.ReadAny(dev, rand.IntN(label.Copies))
}
