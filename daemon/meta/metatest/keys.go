package metatest

import (
	"iter"
	"slices"
	"strings"
)

// sortedKeys is a sorted set in chunks, none empty, so that a change among a million keys moves few.
type sortedKeys [][]string

const chunkKeys = 512

// find returns the chunk in which a key belongs, and its position there. There must be a chunk.
func (k sortedKeys) find(key string) (chunk, at int, found bool) {
	chunk, _ = slices.BinarySearchFunc(k[:len(k)-1], key, func(keys []string, key string) int { return strings.Compare(keys[len(keys)-1], key) })
	at, found = slices.BinarySearch(k[chunk], key)
	return chunk, at, found
}

// set adds or removes a key.
func (k *sortedKeys) set(key string, present bool) {
	if len(*k) == 0 {
		if present {
			*k = sortedKeys{{key}}
		}
		return
	}
	i, at, found := k.find(key)
	switch keys := (*k)[i]; {
	case found == present:
	case found && len(keys) == 1:
		*k = slices.Delete(*k, i, i+1)
	case found:
		(*k)[i] = slices.Delete(keys, at, at+1)
	case len(keys) < 2*chunkKeys:
		(*k)[i] = slices.Insert(keys, at, key)
	default:
		keys = slices.Insert(keys, at, key)
		*k = slices.Replace(*k, i, i+1, slices.Clone(keys[:chunkKeys]), keys[chunkKeys:])
	}
}

// from yields the keys that are not below start.
func (k sortedKeys) from(start string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if len(k) == 0 {
			return
		}
		first, at, _ := k.find(start)
		for _, keys := range k[first:] {
			for _, key := range keys[at:] {
				if !yield(key) {
					return
				}
			}
			at = 0
		}
	}
}
