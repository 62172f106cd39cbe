package split

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar/s3gw/store/row"
)

// Run completes splits and moves until ctx ends, and begins those that BeginDue finds due.
// Of all Stores one does the work. Zero partitionBytes stands for 2 GiB.
func (s *Splitter) Run(ctx context.Context, partitionBytes int64) {
	background := &jobs{Runner: s.DB.Jobs, list: s.tasks, beginDue: s.BeginDue}
	background.run(ctx, cmp.Or(partitionBytes, partitionBytesUsual))
}

// tasks lists the splits that have begun, and can advance.
func (s *Splitter) tasks(ctx context.Context) (list []task, err error) {
	for _, between := range s.merging.Range { // or its task would be cancelled between two merges
		list = append(list, between.(task))
	}
	all, err := s.Running(ctx)
	for _, op := range all {
		if waits, _ := op.waitsForRecovery(ctx); waits { // after an error, the task asks again
			continue
		}
		list = append(list, task{
			id: fmt.Sprintf("%x", op.Key()), bucket: op.Bucket, cancelling: op.Phase == row.Relocation_CANCELLING, complete: op.runTask,
		})
	}
	return list, err
}

func (op *Operation) runTask(ctx context.Context) error {
	err := op.completeOrRecord(ctx)
	if err == nil && op.isMerge() && op.Phase < row.Relocation_CANCELLING {
		id := fmt.Sprintf("%x", op.Key())
		op.s.merging.Store(id, task{id: id, bucket: op.Bucket, complete: func(context.Context) error { return nil }})
		defer op.s.merging.Delete(id)
		_ = op.s.mergeRest(ctx, op.Bucket) // a merge that has begun is listed, and the planner meets other errors too
	}
	return err
}

// completeOrRecord leaves the cause of a failure in the row, for operators.
func (op *Operation) completeOrRecord(ctx context.Context) error {
	err := op.complete(ctx)
	if errors.Is(err, errRecovering) {
		return nil // it is listed again afterwards
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	if op, _ := op.s.With(op.s.DB.Fence()).OperationAt(ctx, op.Key()); op != nil && op.Error != err.Error() { // the next attempt fails likewise
		op.Error = err.Error()
		_ = op.save(ctx, nil, nil)
	}
	return err
}

// finding says why a partition cannot split. Its text is empty if all can.
type finding struct {
	text string
	at   time.Time
}

// findingFor outlasts the rest between two measurements. After that, another gateway has the lease.
const findingFor = 2 * restMax

// Stalled names a split or move that Run keeps failing to complete, or that a limit keeps from beginning, and the
// cause. It is empty if there is none, and does not block.
func (s *Splitter) Stalled() string {
	_, cause := s.DB.Jobs.Failing(func(name string) bool { return name == Job })
	if last := s.stuck.Load(); cause == "" && last != nil && time.Since(last.at) < findingFor {
		return last.text
	}
	return cause
}
