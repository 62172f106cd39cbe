package importer

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
)

// key is what both sides have under one name, newest first.
type key struct {
	name           string
	source, copies []version
	// lookedUp says that source is confirmed by bucket.lookUp.
	lookedUp bool
	proof    proof
	// batcher is that of the walk that found the key, if one did.
	batcher *batcher
}

// proof says when bucket.lookUp proves the absence of a key that no listing has.
type proof uint8

const (
	proofLast  proof = iota // after a HEAD has not found it
	proofFirst              // instead of the HEAD, if it succeeds: the key is expected to be gone
	proofLater              // not at all: nothing is removed before another look-up
)

// keySet remembers keys in bounded memory. It forgets them when it is full, so only a line
// that is printed twice, or a request that is saved, may depend on it.
type keySet struct {
	mu   sync.Mutex
	keys map[uint64]struct{}
}

const keySetMax = 1 << 17

var keySeed = maphash.MakeSeed()

func (s *keySet) add(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil || len(s.keys) == keySetMax {
		s.keys = map[uint64]struct{}{}
	}
	s.keys[maphash.String(keySeed, name)] = struct{}{}
}

func (s *keySet) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = nil
}

func (s *keySet) has(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.keys[maphash.String(keySeed, name)]
	return ok
}

// walk calls fn, for several keys at once, with each key that the destination or one of the
// source's listings has. The first listing gives the versions; where another one contradicts it,
// the key is looked up.
func (b *bucket) walk(ctx context.Context, from []*listing, fn func(context.Context, *key) error) error {
	group, ctx := errgroup.WithContext(ctx)
	unfinished := make(chan struct{}, b.opt.Parallel+batchedKeysMax)
	to, batcher := b.listCopies(), b.newBatcher()
	all := append(slices.Clone(from), to)
	for _, l := range all {
		l.readAhead(ctx, group)
	}
	group.Go(func() error {
		// A store that does not list in byte order can show a key late, after the walk has passed its name. The
		// keys that were looked up for lack of it are remembered here, so that they are not handled twice.
		var irregular keySet
		for last := ""; ctx.Err() == nil; {
			name, err := nextKey(ctx, all)
			if err != nil || name == "" {
				return err
			}
			k, agree, err := takeKey(ctx, name, from, to)
			if err != nil {
				return err
			}
			late := name <= last
			last = max(last, name)
			if late && irregular.has(name) {
				continue
			} else if late || !agree || k.source == nil {
				irregular.add(name)
			}
			k.batcher = batcher
			unfinished <- struct{}{} // before working: the keys that wait for a batch need a token of that to finish
			batcher.working <- struct{}{}
			group.Go(func() error {
				defer func() {
					<-batcher.working
					<-unfinished
				}()
				var err error
				if late {
					k.copies, err = b.listCopies().only(ctx, name)
				}
				if err == nil && !agree {
					if err = b.lookUp(ctx, k); err != nil && !ends(ctx, err) && b.failed.has(name) {
						return nil // an earlier pass has reported it
					}
				}
				if err == nil {
					err = fn(ctx, k)
				}
				return b.settle(ctx, name, err)
			})
		}
		return ctx.Err()
	})
	return group.Wait()
}

// settle reports the error of one key, and returns it if it concerns the other keys too.
func (b *bucket) settle(ctx context.Context, name string, err error) error {
	if ends(ctx, err) {
		return errors.Join(err, ctx.Err())
	} else if err != nil {
		b.fail(&version{Key: name}, err.Error())
	}
	return nil
}

// ends reports whether an error ends the work on a bucket.
func ends(ctx context.Context, err error) bool {
	return ctx.Err() != nil || fatal(err) || errors.As(err, &blocked{})
}

// listCopies lists the destination's versions, each with its author and the mark of its source.
func (b *bucket) listCopies() *listing {
	return &listing{endpoint: b.to, bucket: b.name, authors: true, isOwn: b.isOwnMark, ended: b.absent}
}

// nextKey returns the lowest key that any listing has next, or "" when all have ended.
func nextKey(ctx context.Context, listings []*listing) (next string, err error) {
	for _, l := range listings {
		name, err := l.peek(ctx)
		if err != nil {
			return "", err
		}
		if name != "" && (next == "" || name < next) {
			next = name
		}
	}
	return next, nil
}

// takeKey takes a key from all listings, and reports whether those of the source agree about it.
func takeKey(ctx context.Context, name string, from []*listing, to *listing) (k *key, agree bool, err error) {
	k, agree = &key{name: name}, true
	for i, l := range from {
		versions, err := l.take(ctx, name)
		switch {
		case err != nil:
			return nil, false, err
		case i == 0:
			k.source = versions
		case !l.method.versions():
			agree = agree && sameContent(served(k.source), served(versions))
		case !slices.EqualFunc(k.source, versions, func(a, b version) bool { return a.ID == b.ID }):
			k.source, agree = ordered(append(k.source, versions...)), false
		}
	}
	k.copies, err = to.take(ctx, name)
	return k, agree, err
}

// served returns the version that a GET of the key returns, nil for a 404.
func served(versions []version) *version {
	if len(versions) == 0 || versions[0].marker() {
		return nil
	}
	return &versions[0]
}

func sameContent(a, b *version) bool {
	return a == nil && b == nil || a != nil && b != nil && a.ETag == b.ETag && a.Size == b.Size
}
