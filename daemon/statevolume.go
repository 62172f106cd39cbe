package daemon

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/internal/prealloc"
	"ashlar/diskmgr"
	"ashlar/segment"
)

// sharesVolume reports whether the disk at path is a directory that is lost together with dir.
func sharesVolume(path, dir string) bool {
	if !diskmgr.InDirectory(path) {
		return false
	}
	disk, diskErr := statDirectoryOf(path)
	state, stateErr := diskmgr.StatDirectory(dir)
	return diskErr == nil && stateErr == nil && disk.Mount.Domain == state.Mount.Domain
}

// guardStores makes the metadata, the repair queue and the indexes wait for space on a full volume.
func (h *Host) guardStores(run context.Context) {
	open, closing := context.WithCancel(run)
	h.closing = closing
	if h.machine.FS != nil {
		return
	}
	if h.machine.Pebble == nil {
		h.machine.Pebble = func(o *pebble.Options) { o.FS = h.state.Guard(open, o.FS) }
	}
	if h.machine.LogOptions == nil {
		// Above the guard, so that the many indexes preallocate nothing on a full volume.
		indexes := prealloc.Gradually(h.state.Guard(open, vfs.Default), 256*ashlar.KiB)
		h.machine.LogOptions = func(o *segment.Options) { o.IndexFS = indexes }
	}
}

func (h *Host) waitsForSpace() bool { return !h.state.Waiting().IsZero() }
