package segment

import (
	"maps"
	"sync"
	"sync/atomic"
)

// unsettled holds the deletes that returned an error and may still take effect: the device has their
// tombstone, or had it when the log was fenced. Such a key must not be reported as stored.
type unsettled struct {
	used atomic.Bool // deletes is not empty
	mu   sync.Mutex
	// deletes has the channel on which the writer responds; nil if it has responded with an error.
	deletes map[Key]<-chan error
}

// deleteFailed notes a delete that may have reached the device.
func (l *Log) deleteFailed(key Key, response <-chan error) {
	u := &l.unsettled
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.deletes == nil {
		u.deletes = map[Key]<-chan error{}
	}
	maps.DeleteFunc(u.deletes, func(_ Key, response <-chan error) bool { return l.settled(response) })
	u.deletes[key] = response
	u.used.Store(true)
}

// mayVanish reports whether a failed delete of the key may still take effect.
func (l *Log) mayVanish(key Key) bool {
	u := &l.unsettled
	if !u.used.Load() {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	response, ok := u.deletes[key]
	if ok && l.settled(response) {
		delete(u.deletes, key)
		u.used.Store(len(u.deletes) > 0)
		return false
	}
	return ok
}

// settled reports whether the index shows the outcome of a delete. In a fenced log only Open can tell.
func (l *Log) settled(response <-chan error) bool { return len(response) > 0 && !l.fenced.Load() }
