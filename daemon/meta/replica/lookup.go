package replica

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"ashlar/daemon/meta"
)

// A lookup reads one key, with the results of pebble.DB.Get.
type lookup func(db *pebble.DB, key []byte) ([]byte, io.Closer, error)

// lookupFor returns the lookup that is cheaper if the condition holds.
func lookupFor(kind meta.CondKind) lookup {
	if kind == meta.CondAbsent {
		return getFiltered
	}
	return (*pebble.DB).Get
}

// getFiltered also uses the Bloom filters of the last level, which holds most rows. Get skips them,
// and would read a data block for every new key.
func getFiltered(db *pebble.DB, key []byte) ([]byte, io.Closer, error) {
	it, err := db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return nil, nil, err
	}
	if !it.SeekPrefixGE(key) { // the default comparer's prefix is the whole key
		if err := it.Close(); err != nil { // the seek has failed
			return nil, nil, err
		}
		return nil, nil, pebble.ErrNotFound
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return nil, nil, errors.Join(err, it.Close())
	}
	return value, it, nil
}
