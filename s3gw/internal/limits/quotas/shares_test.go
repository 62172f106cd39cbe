package quotas_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/limits/quotas"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Each write fits the quota, but needs more than its partition's share of it. Both together do not fit.
func TestRivalsForTheRestOfAQuota(t *testing.T) {
	Rivalry{
		Partitions: 2, Given: SetQuota(store.Quota{Bytes: 7}),
		Operations: map[string]Step{"put": PutObject("5byte")},
		Rivals:     map[string]Step{"put": PutBeside, "lower": SetQuota(store.Quota{Bytes: 1}), "remove": SetQuota(store.Quota{}), "delete": DeleteBucket},
	}.Sweep(t)
}

// A distribution stops all writers of the bucket for a moment, so only a write that gains by it begins one.
func TestQuotaIsDistributedOnlyWhenThatHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2, SetQuota(store.Quota{Bytes: 11}))
		own := s.Bucket().PartitionOf("k")
		for i, c := range []struct {
			write         Step
			want          error
			distributions int
			ownLimit      int64
		}{
			{SetQuota(store.Quota{Bytes: 10}), nil, 1, 5},
			{PutObject("12345"), nil, 0, 5},
			{PutObject("12345678901"), store.ErrQuota, 0, 5},
			{PutObject("1234567"), nil, 1, 9}, // what it needs, half of the rest, and the odd byte
			{PutObject("123456789"), nil, 0, 9},
			{SetQuota(store.Quota{Bytes: 8}), nil, 1, quotas.Pinned.Bytes},
			{PutObject("same size"), nil, 0, quotas.Pinned.Bytes},
			{PutObject("12"), nil, 0, quotas.Pinned.Bytes},
		} {
			n, err := s.CountPins(c.write)
			Want(t, err, c.want)
			if h, _, _, err := s.Internals().Quotas.ReadHolding(s.Ctx, own); err != nil || n != c.distributions || h.Bytes != c.ownLimit {
				t.Errorf("write %d: %d distributions leave the limit %d: %v", i, n, h.Bytes, err)
			}
		}
	})
}

// Writes wait for the one that distributes, but not beyond their deadlines. It may leave enough for them.
func TestWritesWaitForADistribution(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2, SetQuota(store.Quota{Bytes: 20}), PutObject("1234567890"))
		b, results, commits := s.Bucket(), make(chan error), 0
		pt := b.PartitionOf("k")
		s.Calls.Before = func(c Call) error {
			if c.Txn != nil {
				commits++
				time.Sleep(time.Second)
			}
			return nil
		}
		for _, patience := range []time.Duration{time.Minute, time.Minute, time.Millisecond} {
			go func() {
				ctx, cancel := context.WithTimeout(s.Ctx, patience)
				defer cancel()
				results <- s.Internals().Quotas.MakeSpace(ctx, b, pt, &meta.Txn{Adds: []meta.Add{{Key: pt.Counter(row.CountBytes), Delta: 1}}})
			}()
			synctest.Wait()
		}
		Want(t, <-results, context.DeadlineExceeded)
		Want(t, <-results, nil)
		Want(t, <-results, nil)
		if commits != 2*2 {
			t.Errorf("%d commits, want a pin and a limit for each partition", commits)
		}
	})
}

func TestDamagedLimitsAreNotDistributedFrom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1)
		s.Calls.OnRow = func(r *meta.Row) {
			if r.Key[0] == row.KindCounter {
				r.Value = r.Value[1:]
			}
		}
		if err := SetQuota(store.Quota{Bytes: 1})(s); !ashlar.Is(err, ashlar.Corrupt) {
			t.Error(err)
		}
	})
}

// shrinkages is a meter that notes the buckets which may have lost parts.
type shrinkages []string

func (*shrinkages) Reserve(context.Context, string, int64) error { return nil }

func (m *shrinkages) Changed(_, bucket string, _, added int64) {
	if added < 0 {
		*m = append(*m, bucket)
	}
}

func TestMeterLearnsOfDroppedParts(t *testing.T) {
	for name, drop := range map[string]Step{"abort": AbortUpload, "complete": CompleteUpload, "delete the bucket": DeleteBucket} {
		synctest.Test(t, func(t *testing.T) {
			s, meter := NewScene(t, 1, UploadParts), new(shrinkages)
			s.Internals().Quotas.Meter = meter
			s.Do(drop)
			if !slices.Contains(*meter, "b") {
				t.Errorf("%s: the meter is not told", name)
			}
		})
	}
}

// A partition whose limit were below what it holds would let the others pass the quota.
func TestFailedDistributionSharesOnlyWhatIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2, PutBeside, SetQuota(store.Quota{Bytes: 10}))
		needy := s.Bucket().PartitionOf("k")
		enough, err := s.Internals().Quotas.Distribute(s.Ctx, s.Bucket(), needy, quotas.Amount{Bytes: 9})
		Want(t, err, nil)
		if h, _, _, err := s.Internals().Quotas.ReadHolding(s.Ctx, needy); err != nil || enough || h.Bytes != 6 {
			t.Errorf("it is enough: %t, and the limit is %d: %v", enough, h.Bytes, err)
		}
	})
}
