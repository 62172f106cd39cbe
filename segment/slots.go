package segment

import "sync"

const (
	// slotBytesMin is the length from which small pages slow a request down.
	slotBytesMin = 1 << 16
	// slotsMax bounds the slots to 32 MiB. They are never unmapped, and further buffers are on the heap.
	slotsMax = 64
)

// slotPool has buffers of heapBytesMax that share huge pages. A request of medium length is then one
// element of the command to the device, and does not take a huge page for itself.
type slotPool struct {
	mu   sync.Mutex
	idle []*buffer // the one that was put last is the last
	made int
}

var slots slotPool

// get returns nil if all slots are in use.
func (p *slotPool) get() *buffer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 && p.made < slotsMax {
		page := mapHuge(hugeBytes).bytes
		for at := 0; at < hugeBytes; at += heapBytesMax {
			p.idle = append(p.idle, &buffer{bytes: page[at : at+heapBytesMax : at+heapBytesMax], pool: p})
			p.made++
		}
	}
	if len(p.idle) == 0 {
		return nil
	}
	b := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return b
}

func (p *slotPool) put(b *buffer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, b)
}
