package search

import (
	"cmp"
	"time"

	"ashlar/s3gw/store"
)

// The types of lines.
const (
	// Object has a Match.
	Object = "object"
	// Working keeps the connection of a long search alive.
	Working = "working"
	// End has a Summary. It is the last line of a complete response.
	End = "end"
	// Building has a Progress. It is the only line while the index cannot be used.
	Building = "building"
)

// Line is one line of a response. Fields and types are added, never removed.
type Line struct {
	Type string `json:"type"`
	*Match
	*Summary
	*Progress
}

// Match is an object that was found.
type Match struct {
	Key          string    `json:"key"`
	Size         uint64    `json:"size"`
	Modified     time.Time `json:"modified"`
	StorageClass string    `json:"storage_class"`
}

func matchOf(o *store.Object) Match {
	return Match{o.Key, o.Bytes, o.Modified, cmp.Or(o.StorageClass, standard)}
}

// Summary ends a response.
type Summary struct {
	// Position is the point of the change feed for which the result is exact.
	Position string `json:"position"`
	Matches  uint64 `json:"matches"`
	// Truncated says that more objects match than the limit allows.
	Truncated bool `json:"truncated"`
}

// Progress says how far an index is.
type Progress struct {
	// Indexed counts the objects that the build has read, Behind the changes still to apply.
	Indexed    uint64 `json:"indexed"`
	Behind     uint64 `json:"behind"`
	SlotsReady int    `json:"slots_ready"`
	Slots      int    `json:"slots"`
}
