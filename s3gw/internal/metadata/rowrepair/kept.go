package rowrepair

// Which manifests a repair needs shows only while it runs, so Prepare keeps all. They can exceed the memory.

import (
	"bytes"
	"fmt"
	"os"
	"sync"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// keptManifests has the manifests that Prepare was given. It is safe for concurrent use.
type keptManifests struct {
	mu        sync.RWMutex
	byID      map[string]keptManifest
	file      *os.File // or nil
	fileBytes int64
}

// keptManifest has either the value, or its place in the file.
type keptManifest struct {
	value       []byte
	offset      int64
	storedBytes int
}

// KeepManifestsIn lets Prepare write the manifests to an empty file, which must stay open while the Adopter is used.
// Those that the file does not take stay in memory.
func (a *Adopter) KeepManifestsIn(file *os.File) { a.manifests.file = file }

// manifestID returns the key of a manifest without its slot. A manifest never changes, so any copy will do.
func manifestID(key []byte) string {
	return string(key[:row.HeaderBytes-1]) + string(key[row.HeaderBytes:])
}

func (k *keptManifests) put(r meta.Row) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.file != nil {
		if n, err := k.file.WriteAt(r.Value, k.fileBytes); err == nil {
			k.byID[manifestID(r.Key)] = keptManifest{offset: k.fileBytes, storedBytes: n}
			k.fileBytes += int64(n)
			return
		}
	}
	k.byID[manifestID(r.Key)] = keptManifest{value: bytes.Clone(r.Value)}
}

// get returns nil if there is none.
func (k *keptManifests) get(key []byte) (*meta.Row, error) {
	k.mu.RLock()
	m, found := k.byID[manifestID(key)]
	k.mu.RUnlock()
	if !found {
		return nil, nil
	}
	if m.storedBytes > 0 {
		m.value = make([]byte, m.storedBytes)
		if _, err := k.file.ReadAt(m.value, m.offset); err != nil {
			return nil, fmt.Errorf("reading a list of parts: %w", err)
		}
	}
	return &meta.Row{Key: key, Value: m.value}, nil
}
