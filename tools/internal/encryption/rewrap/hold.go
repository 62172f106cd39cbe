package rewrap

import (
	"context"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/keyring"
)

const (
	// holdFor is how long one change of the roster covers the commits of a rewrap.
	holdFor = 10 * time.Second
	// commitMax is less than settle.
	commitMax = 20 * time.Second
)

// hold is the metadata as a rewrap writes to it. The scan of another command may be past a row that
// gets a new key. So before a commit the roster records that those keys are in use, as it does for a
// gateway (keyring.Live.Hold).
type hold struct {
	meta.Store
	keys []keyring.Key
	say  func(format string, args ...any)

	// turn has capacity 1, and is held during a renewal. That calls other hosts, so those who wait
	// must be able to stop waiting.
	turn    chan struct{}
	renewAt time.Time // zero before the first renewal
}

func (c *Cluster) newHold(keys []keyring.Key) *hold {
	return &hold{Store: c.Meta, keys: keys, say: c.Say, turn: make(chan struct{}, 1)}
}

// Calls implements meta.Direct.
func (h *hold) Calls() (meta.Store, meta.Calls) { return h, h.calls() }

func (h *hold) calls() heldCalls { return heldCalls{meta.CallsOf(h.Store), h} }

func (h *hold) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return meta.PlainOf(h.calls()).Commit(ctx, shard, txn)
}

type heldCalls struct {
	meta.Calls
	hold *hold
}

func (c heldCalls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	if err := c.hold.renew(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitMax)
	defer cancel()
	return c.Calls.Commit(ctx, opts, shard, txn)
}

// renew is Denied if a key has been removed or abandoned. One that was called unused may just have
// left a file, so the gateways first get the time to load that file and report it.
func (h *hold) renew(ctx context.Context) error {
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return ashlar.E("keyring: rewrap", "", ashlar.Unavailable, context.Cause(ctx))
	}
	if len(h.keys) == 0 || time.Now().Before(h.renewAt) {
		return nil
	}
	unused, err := h.extend(ctx, false)
	if err != nil || !unused {
		return err
	}
	h.say("Waiting for the gateways to confirm a key that was unused.")
	if err := ashlar.Sleep(ctx, patience); err != nil {
		return err
	}
	_, err = h.extend(ctx, true)
	return err
}

// extend keeps scans from calling the keys unused, and reports whether one still has that mark.
func (h *hold) extend(ctx context.Context, clearUnused bool) (unused bool, err error) {
	reject := func(format string, args ...any) error {
		return ashlar.E("keyring: rewrap", "", ashlar.Denied, fmt.Errorf(format, args...))
	}
	now := time.Now().UTC().Truncate(time.Second)
	_, err = keyring.UpdateRoster(ctx, h.Store, func(r *keyring.Roster) error {
		unused = false
		for _, k := range h.keys {
			r.Accept(k)
			a := r.Find(k)
			switch {
			case r.RemovedSomewhere(k):
				return reject("%s was removed from a gateway: add its line to the keyring of every gateway", k)
			case a.Abandoned && !h.renewAt.IsZero():
				return reject("%s was abandoned during the rewrap: make sure that all gateways keep it", k)
			case clearUnused:
				r.Need(k)
			}
			unused = unused || !a.Unused.IsZero()
			if until := now.Add(holdFor); a.HeldUntil.Before(until) {
				a.HeldUntil = until
			}
		}
		return nil
	})
	if err == nil && !unused {
		h.renewAt = now.Add(holdFor / 2)
	}
	return unused, err
}
