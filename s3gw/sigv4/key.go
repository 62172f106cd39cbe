package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"sync"
	"sync/atomic"

	"ashlar/s3gw/internal/limits/boundedmap"
)

const (
	// cachedKeysMax bounds the cache to about 50 MiB. A miss costs four HMACs.
	cachedKeysMax = 1 << 17
	// busyAfter is the number of uses from which a key gets a pool of HMACs. The first use of a pool
	// after each collection takes a global lock.
	busyAfter = 64
)

// signingKey is the key of one access key, day and region.
type signingKey struct {
	secret  string
	derived [sha256.Size]byte
	kept    bool // it is in a cache; set before it can be found there
	uses    atomic.Int32
	hmacs   sync.Pool // hash.Hash, keyed; Reset brings back the keyed state
}

type keyName struct{ accessKey, date, region, service string }

// clone makes one allocation, so that a lookup and the collector follow one pointer.
func (n keyName) clone() keyName {
	all := n.accessKey + n.date + n.region + n.service
	for _, part := range []*string{&n.accessKey, &n.date, &n.region, &n.service} {
		*part, all = all[:len(*part)], all[len(*part):]
	}
	return n
}

type keyCache struct {
	mu   sync.RWMutex
	keys boundedmap.Map[keyName, *signingKey]
}

// get returns the signing key, deriving it if the secret is new or was rotated. What is
// derived is the caller's: keep it when it has verified something. Otherwise those who
// know an access key could put any number of days and regions into the cache.
func (kc *keyCache) get(name keyName, secret string) *signingKey {
	kc.mu.RLock()
	k := kc.keys.Get(name)
	kc.mu.RUnlock()
	if k != nil && k.secret == secret {
		return k
	}
	derived := mac(mac(mac(mac([]byte("AWS4"+secret), name.date), name.region), name.service), scopeTail)
	return &signingKey{secret: secret, derived: [sha256.Size]byte(derived)}
}

// keep puts a key that get returned into the cache.
func (kc *keyCache) keep(name keyName, k *signingKey) {
	if k.kept {
		return
	}
	k.kept = true
	name = name.clone() // it is a part of a request's header
	kc.mu.Lock()
	defer kc.mu.Unlock()
	kc.keys.Put(name, k, 1+len(name.region)/64, cachedKeysMax)
}

func mac(key []byte, data string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(data))
	return h.Sum(nil)
}

// sign returns the HMAC of algorithm, stamp, scope and the hash of what.
func (k *signingKey) sign(algorithm, stamp, scope string, what []byte) [32]byte {
	sum := sha256.Sum256(what)
	var buf [256]byte
	b := append(buf[:0], algorithm...)
	b = append(b, '\n')
	b = append(b, stamp...)
	b = append(b, '\n')
	b = append(b, scope...)
	b = append(b, '\n')
	return k.mac(hex.AppendEncode(b, sum[:]))
}

func (k *signingKey) mac(b []byte) (out [32]byte) {
	var h hash.Hash
	if k.uses.Load() >= busyAfter {
		h, _ = k.hmacs.Get().(hash.Hash)
		defer func() { h.Reset(); k.hmacs.Put(h) }()
	} else {
		k.uses.Add(1)
	}
	if h == nil {
		h = hmac.New(sha256.New, k.derived[:])
	}
	h.Write(b)
	h.Sum(out[:0])
	return out
}
