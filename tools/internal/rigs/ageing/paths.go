package ageing

import (
	"maps"
	"sync"
)

// The hard paths. Each is counted when it has happened, not when it was scheduled.
const (
	pathBadData     = "a read meets a bad sector in an object"
	pathBadJournal  = "a read meets a bad sector in the journal"
	pathBadLabel    = "a read meets a bad sector in a label"
	pathBadAnchor   = "a read meets a bad sector in an anchor"
	pathBadHeader   = "a read meets a bad sector in a segment header"
	pathBadFooter   = "a read meets a bad sector in a footer"
	pathGrown       = "a read meets a burst that has grown"
	pathBadArea     = "a read meets a contiguous bad area"
	pathCorruptRead = "a read returns wrong bytes"
	pathWriteHeals  = "a write heals a bad sector"
	pathWriteFails  = "a write fails on a bad sector"
	pathWriteInVain = "a bad sector stays bad after a write"
	pathScrubbed    = "damage is met without a client"
	pathAssembled   = "an object is read with more than m damaged pieces"
	pathLastResort  = "an object is read that needs a read-only drive"
	pathUnreadable  = "a read fails for lack of readable bytes"
	pathErased      = "an erased drive is named"
	pathReturned    = "more than m dropped drives return"
	pathRemembered  = "a fault is still named after a restart"
	pathWhileOff    = "a server starts with an impaired drive"
	pathReplaced    = "a failed drive is replaced"
	pathEmptied     = "a drive is replaced that still works"
	pathReleased    = "a replaced drive is released"
	pathEnlarged    = "a disk grows"
	pathCleared     = "the errors of a disk are cleared"
	pathAlerted     = "an alert names a disk that needs a person"
	pathResolved    = "an alert says that a disk is resolved"
)

func pathNamed(m mode) string { return "a " + string(m) + " drive is named" }

// HardPaths lists what a sample of seeds must reach.
func HardPaths() []string {
	return []string{
		pathFailedOver, pathSharedSerial,
		pathBadData, pathBadJournal, pathBadLabel, pathBadAnchor, pathBadHeader, pathBadFooter, pathGrown, pathCorruptRead,
		pathWriteHeals, pathWriteFails, pathWriteInVain, pathScrubbed, pathAssembled, pathLastResort, pathUnreadable,
		pathNamed(slow), pathNamed(hanging), pathNamed(readOnly), pathNamed(dropped), pathNamed(dead), pathErased,
		pathReturned, pathRemembered, pathWhileOff, pathReplaced, pathEmptied, pathReleased, pathEnlarged, pathCleared,
		pathAlerted, pathResolved, pathBadArea,
	}
}

type pathCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

func (p *pathCounts) reach(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[path]++
}

func (p *pathCounts) all() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.counts)
}
