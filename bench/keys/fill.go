package keys

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/bench/s3"
)

const (
	// savedEvery is how many keys are filled between two notes of how far it went.
	savedEvery = 250_000
	// tryPause and triesMax bound the repetition of a PUT that found no answer.
	tryPause = 100 * time.Millisecond
	triesMax = 100
	// A cluster has settled when it takes less than settledShare of one core for
	// settleStep; settleMax bounds the wait for that.
	settledShare = 0.2
	settleStep   = 2 * time.Second
	settleMax    = 3 * time.Minute
	splitsQuiet  = 15 * time.Second
)

func (r *run) makeBucket() error {
	c, err := r.cluster.client()
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Do("PUT", "/"+bucket, "")
	if s3.Status(err) == 409 { // it is there
		err = nil
	}
	return err
}

// fill stores the keys from Filled up to n. Each one is acknowledged when it returns.
func (r *run) fill(ctx context.Context, n int, point *Checkpoint) error {
	if r.result.Filled >= n {
		return nil
	}
	clients := make([]*s3.Client, r.Concurrent)
	for i := range clients {
		c, err := r.cluster.client()
		if err != nil {
			return err
		}
		defer c.Close()
		clients[i] = c
	}
	for r.result.Filled < n {
		end := min(n, r.result.Filled+savedEvery)
		begin, from := time.Now(), r.result.Filled
		if err := r.fillSome(ctx, clients, end, point); err != nil {
			return err
		}
		r.result.Filled = end
		if err := r.result.save(r.Dir); err != nil {
			return err
		}
		r.Progress(fmt.Sprintf("%d keys, %.0f PUT/s", end, float64(end-from)/time.Since(begin).Seconds()))
	}
	return nil
}

func (r *run) fillSome(ctx context.Context, clients []*s3.Client, end int, point *Checkpoint) error {
	var next, retries atomic.Int64
	next.Store(int64(r.result.Filled))
	failed, slowest := make([]error, len(clients)), make([]time.Duration, len(clients))
	var all sync.WaitGroup
	for w, c := range clients {
		all.Go(func() {
			path := []byte("/" + bucket + "/")
			prefix := len(path)
			for failed[w] == nil && ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= end {
					return
				}
				path = appendKey(path[:prefix], r.Seed, i)
				begin := time.Now()
				failed[w] = put(ctx, c, string(path), &retries)
				slowest[w] = max(slowest[w], time.Since(begin))
			}
		})
	}
	all.Wait()
	point.PutRetries, point.PutSlowest = point.PutRetries+int(retries.Load()), max(point.PutSlowest, slices.Max(slowest))
	return errors.Join(append(failed, ctx.Err())...)
}

// put stores one empty object. It tries again where that may help: a PUT that
// was done already changes nothing.
func put(ctx context.Context, c *s3.Client, path string, retries *atomic.Int64) error {
	for try := 1; ; try++ {
		_, err := c.Do("PUT", path, "")
		if err == nil {
			return nil
		}
		if status := s3.Status(err); try == triesMax || status/100 == 4 || ctx.Err() != nil {
			return fmt.Errorf("PUT %s, try %d: %w", path, try, err)
		}
		retries.Add(1)
		ashlar.Sleep(ctx, tryPause)
	}
}

// awaitSplits waits until no partition has split or moved for splitsQuiet, and counts them.
func (r *run) awaitSplits(ctx context.Context, point *Checkpoint) (err error) {
	for quiet := time.Now(); r.PartitionSize != "" && time.Since(quiet) < splitsQuiet; time.Sleep(settleStep) {
		var list struct {
			Partitions []json.RawMessage
			Relocation json.RawMessage
		}
		out, err := exec.CommandContext(ctx, r.Program, "partition", "list", bucket, "--json", "--dir", r.cluster.dir).Output()
		if err == nil {
			err = json.Unmarshal(out, &list)
		}
		if err != nil {
			return fmt.Errorf("ashlar partition list: %w", err)
		}
		if list.Relocation != nil || len(list.Partitions) != point.Partitions {
			if len(list.Partitions) != point.Partitions {
				r.Progress(fmt.Sprintf("%d partitions", len(list.Partitions)))
			}
			quiet, point.Partitions = time.Now(), len(list.Partitions)
		}
	}
	if r.PartitionSize != "" && !r.Processes {
		point.LongestPause, err = r.cluster.longestPause(ctx)
	}
	return err
}

// settle waits until the cluster has done what the PUTs left it to do.
func (r *run) settle(ctx context.Context) error {
	r.Progress("waiting until the cluster has settled")
	last, err := r.cluster.usage()
	if err != nil {
		return err
	}
	for end := time.Now().Add(settleMax); time.Now().Before(end); {
		if err := ashlar.Sleep(ctx, settleStep); err != nil {
			return err
		}
		now, err := r.cluster.usage()
		if err != nil {
			return err
		}
		if (now.CPU - last.CPU).Seconds() < settledShare*settleStep.Seconds() {
			return nil
		}
		last = now
	}
	return nil
}
