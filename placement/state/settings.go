package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// SettingsChange changes settings of a formed cluster. What is zero stays as it is.
type SettingsChange struct {
	BucketShards        int
	DownAfter, OutAfter time.Duration
}

// String lists what the change sets.
func (c SettingsChange) String() string {
	var said []string
	for _, s := range [][2]string{{"bucket-shards", fmt.Sprint(c.BucketShards)}, {"down-after", c.DownAfter.String()}, {"out-after", c.OutAfter.String()}} {
		if s[1] != "0" && s[1] != "0s" {
			said = append(said, s[0]+" "+s[1])
		}
	}
	return strings.Join(said, ", ")
}

const (
	// downAfterMin lets one heartbeat be lost. downAfterMax stays well below the time that the
	// consistency check looks back after a host went down.
	downAfterMin    = 2 * time.Second
	downAfterMax    = time.Minute
	bucketShardsMax = 64
)

// SetSettings carries a change out, or nothing of it. Errors: Invalid, Denied (not formed).
func (s *Machine) SetSettings(c SettingsChange) error {
	reject := func(kind ashlar.Kind, format string, args ...any) error {
		return ashlar.E("placement: set settings", "", kind, fmt.Errorf(format, args...))
	}
	to := s.Map().Settings
	to.DownAfter, to.OutAfter = cmp.Or(c.DownAfter, to.DownAfter), cmp.Or(c.OutAfter, to.OutAfter)
	switch most := min(bucketShardsMax, len(s.Map().Shards)); {
	case !s.Map().Formed():
		return reject(ashlar.Denied, "the cluster is not formed yet: edit [new-cluster] in placement.toml, and restart the members")
	case c.BucketShards < 0 || c.BucketShards > most:
		return reject(ashlar.Invalid, "bucket-shards %d is out of range: want 1 to %d", c.BucketShards, most)
	case c.DownAfter != 0 && (c.DownAfter < downAfterMin || c.DownAfter > downAfterMax):
		return reject(ashlar.Invalid, "down-after %v is out of range: want %v to %v", c.DownAfter, downAfterMin, downAfterMax)
	case to.OutAfter < to.DownAfter || c.OutAfter > MaintenanceMax:
		return reject(ashlar.Invalid, "out-after %v is out of range: want %v (down-after) to %v", to.OutAfter, to.DownAfter, MaintenanceMax)
	}
	to.BucketShards = cmp.Or(uint8(c.BucketShards), to.BucketShards)
	set(s, func(m *topology.Map) *topology.Settings { return &m.Settings }, to)
	return nil
}
