package simulation

import (
	"context"
	"fmt"
	"time"

	"ashlar"
)

// shardsMax keeps a run short.
const shardsMax = 6

func (w *world) addShards(c choice) string {
	total := len(w.operator.Map().Shards) + 1 + c.IntN(2)
	if total > shardsMax {
		return ""
	}
	_, err := w.operator.AddShards(w.ctx, total)
	return accepted(fmt.Sprint("to ", total), err)
}

// splitPartition splits or moves a partition of the bucket. The gateway that does it is stopped
// again and again, so that the phases overlap with other events.
func (w *world) splitPartition(c choice) string {
	ctx, cancel := context.WithTimeout(w.ctx, eventPace)
	defer cancel()
	b, err := w.s3.HeadBucket(ctx, bucket)
	if err != nil {
		return ""
	}
	number, to := c.IntN(int(b.Shards)), ashlar.ShardID(c.IntN(len(w.operator.Map().Shards)))
	text := fmt.Sprint("partition ", number, " splits")
	if c.IntN(3) == 0 {
		text, err = fmt.Sprint("partition ", number, " moves to shard ", to), w.s3.MovePartition(ctx, bucket, number, to)
	} else {
		err = w.s3.SplitPartition(ctx, bucket, number)
	}
	if ashlar.Is(err, ashlar.Denied) || ashlar.Is(err, ashlar.Invalid) {
		return ""
	}
	r := w.fork()
	w.wg.Go(func() { // also after another error: the split may have begun
		paced := ashlar.WithPacer(w.ctx, w.gatewayPacer)
		for limit := 10 * time.Millisecond; w.ctx.Err() == nil; limit = min(limit+limit/2, time.Minute) {
			ctx, cancel := context.WithTimeout(paced, limit)
			err := w.s3.Relocate(ctx, b.ID)
			if cancel(); err == nil {
				return
			}
			select {
			case <-w.ctx.Done():
			case <-time.After(ashlar.PollPause(paced, time.Duration(r.Int64N(int64(time.Second))))):
			}
		}
	})
	w.requests(w.fork(), 6, eventPace)
	return text
}
