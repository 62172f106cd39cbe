package job

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

const (
	// A lease is checked four times in its length, but at most every renewMin.
	renewMin       = time.Second
	releaseTimeout = 2 * time.Second
)

// Hold takes the shard's lease, and reports false if another gateway has it. Call it once there is
// work to do: an idle job writes nothing. The lease is then renewed until the turn ends. Half of
// its length is left whenever Hold succeeds.
func (t *Turn) Hold(ctx context.Context) (bool, error) { return t.HoldWith(ctx, meta.Options{}) }

// HoldWith is Hold with options for the transaction that takes the lease. Its renewals have none.
func (t *Turn) HoldWith(ctx context.Context, options meta.Options) (bool, error) {
	mine, err := t.w.r.take(ctx, options, t.Shard, t.w.job.Name, t.w.job.Lease)
	t.leased = mine || t.leased && err != nil
	if mine {
		t.held()
	}
	return mine, err
}

// fenced calls the job with a context that ends when the lease is lost.
func (t *Turn) fenced(ctx context.Context) error {
	turn, cancel := context.WithCancel(ctx)
	var renewal sync.WaitGroup
	t.held = sync.OnceFunc(func() {
		t.w.counts.turns.Add(1)
		t.w.counts.running.Add(1)
		renewal.Go(func() {
			defer t.w.counts.running.Add(-1)
			defer t.keepActive(0)
			defer cancel()
			t.renew(turn)
		})
	})
	err := t.w.job.Turn(turn, t)
	if turn.Err() != nil {
		err = ErrSkipped
	}
	cancel()
	renewal.Wait()
	if t.w.job.Yield {
		t.release(ctx)
	}
	return err
}

// renew returns when ctx ends or the lease is lost.
func (t *Turn) renew(ctx context.Context) {
	j := &t.w.job
	for renewed := time.Now(); ashlar.Sleep(ctx, max(j.Lease/4, renewMin)) == nil; {
		switch mine, err := t.w.r.Take(ctx, t.Shard, j.Name, j.Lease); {
		case mine:
			renewed = time.Now()
		case err == nil, j.Exclusive && time.Since(renewed) >= j.Lease/2:
			return
		}
	}
}

// release also works after ctx has ended.
func (t *Turn) release(ctx context.Context) {
	if t.leased {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		t.leased, _ = false, t.w.r.Release(ctx, t.Shard, t.w.job.Name) // otherwise it expires
	}
}

// Take takes or extends a lease, and reports false if another gateway has it. A lease that ends
// more than its length from now is from a wrong clock, and counts as expired.
func (r *Runner) Take(ctx context.Context, shard ashlar.ShardID, name string, length time.Duration) (bool, error) {
	return r.take(ctx, meta.Options{}, shard, name, length)
}

func (r *Runner) take(ctx context.Context, options meta.Options, shard ashlar.ShardID, name string, length time.Duration) (bool, error) {
	key, now := row.LeaseKey(name), r.Now()
	found, err := r.Get(ctx, shard, key)
	if err != nil {
		return false, err
	}
	cond := meta.Cond{Key: key, Kind: meta.CondAbsent}
	if found != nil {
		switch mine, until, err := r.decode(found); {
		case err != nil:
			return false, err
		case mine && until.Sub(now) > length/2:
			return true, nil
		case !mine && until.After(now) && until.Sub(now) <= length:
			return false, nil
		}
		cond.Kind, cond.Version = meta.CondVersion, found.Version
	}
	value, err := row.Encode(&row.Lease{Format: row.Format, Holder: r.Holder[:], UntilNs: now.Add(length).UnixNano()})
	if err != nil {
		return false, err
	}
	err = r.Bind(options).Commit(ctx, shard, &meta.Txn{Conds: []meta.Cond{cond}, Puts: []meta.Put{{Key: key, Value: value}}})
	conflict, lost := errors.AsType[*meta.ConditionError](err)
	if !lost || conflict.Row == nil {
		return err == nil, unlessConflict(err)
	}
	mine, until, err := r.decode(conflict.Row) // the renewal and Hold can overtake each other
	return mine && until.Sub(now) > length/2, err
}

// Release ends a lease early, if this gateway has it.
func (r *Runner) Release(ctx context.Context, shard ashlar.ShardID, name string) error {
	key := row.LeaseKey(name)
	found, err := r.Get(ctx, shard, key)
	if found == nil {
		return err
	}
	if mine, _, err := r.decode(found); !mine {
		return err
	}
	return unlessConflict(r.Commit(ctx, shard, &meta.Txn{
		Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: found.Version}}, Deletes: [][]byte{key},
	}))
}

func (r *Runner) decode(lease *meta.Row) (mine bool, until time.Time, err error) {
	var m row.Lease
	err = row.Decode(lease.Key, lease.Value, &m)
	return err == nil && bytes.Equal(m.Holder, r.Holder[:]), time.Unix(0, m.UntilNs), err
}

func unlessConflict(err error) error {
	if errors.As(err, new(*meta.ConditionError)) {
		return nil
	}
	return err
}
