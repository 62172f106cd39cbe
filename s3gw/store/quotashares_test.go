package store

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/store/row"
)

// Each fits the quota, and needs more than its partition's share of it. Both together do not fit.
func TestRivalsForTheRestOfAQuota(t *testing.T) {
	rivalry{
		partitions: 2, given: setQuota(Quota{Bytes: 7}),
		operations: map[string]step{"put": putObject("5byte")},
		rivals:     map[string]step{"put": putBeside, "lower": setQuota(Quota{Bytes: 1}), "remove": setQuota(Quota{}), "delete": deleteBucket},
	}.sweep(t)
}

// countPins counts how often a write distributes the quota of a bucket with two partitions.
func (s *scene) countPins(run step) (distributions int, err error) {
	pins := 0
	s.calls.before = func(c call) error {
		if c.txn != nil && len(c.txn.Puts) == 1 {
			if l, err := quotas.DecodeLimits(&meta.Row{Value: c.txn.Puts[0].Value}); err == nil && l.Amount == quotas.Pinned {
				pins++
			}
		}
		return nil
	}
	err = run(s)
	s.calls.before = nil
	return pins / 2, err
}

// A distribution stops all writers of the bucket for a moment, so only a write that gains by it begins one.
func TestQuotaIsDistributedOnlyWhenThatHelps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2, setQuota(Quota{Bytes: 11}))
		own := s.bucket().PartitionOf("k")
		for i, c := range []struct {
			write         step
			want          error
			distributions int
			ownLimit      int64
		}{
			{setQuota(Quota{Bytes: 10}), nil, 1, 5},
			{putObject("12345"), nil, 0, 5},
			{putObject("12345678901"), ErrQuota, 0, 5},
			{putObject("1234567"), nil, 1, 9}, // what it needs, half of the rest, and the odd byte
			{putObject("123456789"), nil, 0, 9},
			{setQuota(Quota{Bytes: 8}), nil, 1, quotas.Pinned.Bytes},
			{putObject("same size"), nil, 0, quotas.Pinned.Bytes},
			{putObject("12"), nil, 0, quotas.Pinned.Bytes},
		} {
			n, err := s.countPins(c.write)
			want(t, err, c.want)
			if h, _, _, err := s.quotas.ReadHolding(s.ctx, own); err != nil || n != c.distributions || h.Bytes != c.ownLimit {
				t.Errorf("write %d: %d distributions leave the limit %d: %v", i, n, h.Bytes, err)
			}
		}
	})
}

// Writes wait for the one that distributes, but not beyond their deadlines. It may leave enough for them.
func TestWritesWaitForADistribution(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2, setQuota(Quota{Bytes: 20}), putObject("1234567890"))
		b, results, commits := s.bucket(), make(chan error), 0
		pt := b.PartitionOf("k")
		s.calls.before = func(c call) error {
			if c.txn != nil {
				commits++
				time.Sleep(time.Second)
			}
			return nil
		}
		for _, patience := range []time.Duration{time.Minute, time.Minute, time.Millisecond} {
			go func() {
				ctx, cancel := context.WithTimeout(s.ctx, patience)
				defer cancel()
				results <- s.quotas.MakeSpace(ctx, b, pt, &meta.Txn{Adds: []meta.Add{{Key: pt.Counter(row.CountBytes), Delta: 1}}})
			}()
			synctest.Wait()
		}
		want(t, <-results, context.DeadlineExceeded)
		want(t, <-results, nil)
		if want(t, <-results, nil); commits != 2*2 {
			t.Errorf("%d commits, want a pin and a limit for each partition", commits)
		}
	})
}

func TestDamagedLimitsAreNotDistributedFrom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1)
		s.calls.onRow = func(r *meta.Row) {
			if r.Key[0] == row.KindCounter {
				r.Value = r.Value[1:]
			}
		}
		if err := setQuota(Quota{Bytes: 1})(s); !ashlar.Is(err, ashlar.Corrupt) {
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
	for name, drop := range map[string]step{"abort": abortUpload, "complete": completeUpload, "delete the bucket": deleteBucket} {
		synctest.Test(t, func(t *testing.T) {
			s, meter := newScene(t, 1, uploadParts), new(shrinkages)
			s.quotas.Meter = meter
			if s.do(drop); !slices.Contains(*meter, "b") {
				t.Errorf("%s: the meter is not told", name)
			}
		})
	}
}

// A partition whose limit were below what it holds would let the others pass the quota.
func TestFailedDistributionSharesOnlyWhatIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2, putBeside, setQuota(Quota{Bytes: 10}))
		needy := s.bucket().PartitionOf("k")
		enough, err := s.quotas.Distribute(s.ctx, s.bucket(), needy, quotas.Amount{Bytes: 9})
		want(t, err, nil)
		if h, _, _, err := s.quotas.ReadHolding(s.ctx, needy); err != nil || enough || h.Bytes != 6 {
			t.Errorf("it is enough: %t, and the limit is %d: %v", enough, h.Bytes, err)
		}
	})
}
