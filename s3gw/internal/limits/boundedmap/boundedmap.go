// Package boundedmap is a map with a memory limit, for the gateway's caches.
//
// A full map evicts random entries. Reads therefore change nothing, and a working set slightly
// above the limit still mostly hits, which it would not if the map were emptied or evicted its
// oldest entry. Callers estimate the size of each entry, decide whether it is still valid, and
// do the locking.
package boundedmap

// Map is empty as a zero value.
type Map[K comparable, V any] struct {
	entries map[K]entry[V]
	size    int
}

type entry[V any] struct {
	value V
	size  int
}

// Get returns the zero value if there is no entry.
func (m *Map[K, V]) Get(key K) V { return m.entries[key].value }

// Len returns the number of entries.
func (m *Map[K, V]) Len() int { return len(m.entries) }

// Put stores an entry, and evicts others until all sizes add up to sizeMax at most.
func (m *Map[K, V]) Put(key K, value V, size, sizeMax int) {
	m.Delete(key)
	if size > sizeMax {
		return
	}
	for other := range m.entries {
		if m.size+size <= sizeMax {
			break
		}
		m.Delete(other)
	}
	if m.entries == nil {
		m.entries = map[K]entry[V]{}
	}
	m.entries[key], m.size = entry[V]{value, size}, m.size+size
}

// Delete removes an entry, if there is one.
func (m *Map[K, V]) Delete(key K) {
	m.size -= m.entries[key].size
	delete(m.entries, key)
}
