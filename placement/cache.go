package placement

import (
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// Earlier maps are kept up to these limits, so that a watcher that has one of them is sent only what
// has changed since.
const (
	pastMax      = 64
	pastBytesMax = 32 << 20
)

// cache is the newest map of this member, decoded and encoded.
type cache struct {
	mu       sync.Mutex
	m        *topology.Map
	now      edition
	past     []edition                  // the latest last
	made     map[uint64]*wire.MapChange // the change from the edition with that checksum to now
	whole    func() *wire.Map           // the full map, for watchers that do not understand changes
	changed  chan struct{}              // closed when m changes
	identity *wire.Identity             // enforces the revocations of each map; set before the first
}

// edition is a map as it was stored.
type edition struct {
	epoch, sum uint64
	encoded    []byte
}

func (c *cache) put(m *topology.Map, encoded []byte) {
	c.identity.Enforce(m)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.m != nil && m.Epoch <= c.m.Epoch {
		return
	}
	if c.m != nil {
		c.past = append(c.past, c.now)
	}
	bytes := 0
	for i := len(c.past) - 1; i >= 0; i-- {
		bytes += len(c.past[i].encoded)
		if bytes > pastBytesMax || len(c.past)-i > pastMax {
			c.past = append([]edition(nil), c.past[i+1:]...)
			break
		}
	}
	c.m, c.now = m, edition{epoch: uint64(m.Epoch), sum: wire.Sum(encoded), encoded: encoded}
	c.made = map[uint64]*wire.MapChange{}
	c.whole = sync.OnceValue(func() *wire.Map {
		w := &wire.Map{}
		if proto.Unmarshal(encoded, w) != nil {
			return nil // it was read before
		}
		return w
	})
	close(c.changed)
	c.changed = make(chan struct{})
}

// get returns the map, nil if there is none, and a channel that is closed when it changes.
func (c *cache) get() (*topology.Map, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.m, c.changed
}

// since returns the newest map, and the change that leads to it from the map with that checksum. If
// that map is not kept, the change contains the full map. Each change is computed once for all
// watchers.
func (c *cache) since(sum uint64) (change *wire.MapChange, now edition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var from []byte
	if sum == c.now.sum { // a watcher verifies that this member has its map
		from = c.now.encoded
	}
	for _, e := range c.past {
		if e.sum == sum {
			from = e.encoded
		}
	}
	if from == nil {
		sum = 0
	}
	if c.made[sum] == nil {
		c.made[sum] = wire.Change(from, c.now.encoded)
	}
	return c.made[sum], c.now
}

// knows reports whether the map with that checksum is the newest or a kept one.
func (c *cache) knows(sum uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return sum == c.now.sum || slices.ContainsFunc(c.past, func(e edition) bool { return e.sum == sum })
}

// all returns the newest map as a message.
func (c *cache) all() *wire.Map {
	c.mu.Lock()
	whole := c.whole
	c.mu.Unlock()
	return whole()
}

// held returns a channel that is closed once there is a map.
func (c *cache) held() <-chan struct{} {
	m, changed := c.get()
	if m == nil {
		return changed
	}
	closed := make(chan struct{})
	close(closed)
	return closed
}
