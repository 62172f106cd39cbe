package client

import (
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// contact is the last message of the running watch. It is zero between two watches.
type contact struct {
	at time.Time
	// cluster and epoch are those of the member's map; zero until it has sent one.
	cluster ashlar.ClusterID
	epoch   ashlar.Epoch
}

// recent compares both clocks: the monotonic one stops in a suspended machine.
func (c contact) recent() bool {
	return max(time.Since(c.at), time.Since(c.at.Round(0))) <= silenceTimeout
}

// Disturbances counts the events that accompany a restore of devices: a host has restarted, a disk has
// gone offline, returned or been doubted, or the watch of the map was interrupted. Moves of data do not count.
//
// complete is false while such an event could go unnoticed: no member responds, or its map is older than
// the client's, as after a restore of the quorum.
func (c *Client) Disturbances() (count uint64, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, last := c.mu.current, c.mu.contact
	return c.mu.disturbances, m != nil && last.cluster == m.Cluster && last.epoch >= m.Epoch && last.recent() && !c.isBehindLocked()
}

// noteContact records a message of the watch, or with the zero contact its end.
func (c *Client) noteContact(next contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.mu.contact; !last.at.IsZero() && (next.at.IsZero() || !last.recent()) {
		c.mu.disturbances++
	}
	c.mu.contact = next
}

// disturbed reports whether a device may have gone back between two maps. A watch can skip maps, so it
// also compares the fields that outlast an outage or a doubt.
func disturbed(before, after *topology.Map) bool {
	if len(before.Hosts) != len(after.Hosts) || len(before.Disks) != len(after.Disks) {
		return true
	}
	for i := range after.Hosts {
		was, is := &before.Hosts[i], &after.Hosts[i]
		if is.Boot != was.Boot || is.State != was.State || !is.Since.Equal(was.Since) {
			return true
		}
	}
	for i := range after.Disks {
		was, is := &before.Disks[i], &after.Disks[i]
		doubted := is.Doubt != 0 && is.Doubt != was.Doubt || is.Sequence != was.Sequence
		if doubted || is.Host != was.Host || is.State != was.State || !is.Since.Equal(was.Since) {
			return true
		}
	}
	return false
}
