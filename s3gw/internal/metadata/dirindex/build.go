package dirindex

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	// rebuildAfter bounds the effect of a missing entry.
	rebuildAfter = 24 * time.Hour
	lastingFor   = 30 * 24 * time.Hour
	// sectionEntries bounds the memory of a build, to 36 MiB. Each section costs a scan of the rows.
	sectionEntries = 1 << 22
)

type state struct {
	// Period is that in which the build began.
	Period string
	Built  time.Time
}

// period names the time in which all writers have maintained the index. It is empty without a map.
func (x *Index) period() string {
	m := x.Map()
	if m == nil {
		return ""
	}
	return fmt.Sprintf("%d/%d/%d/%x", format, uint64(m.LevelSince), m.Generation, m.Restore.Run)
}

func (x *Index) state(ctx context.Context) (s state, err error) {
	r, err := x.Get(ctx, 0, x.stateKey())
	if r != nil && json.Unmarshal(r.Value, &s) != nil {
		s = state{} // a build replaces it
	}
	return s, err
}

func (x *Index) complete(ctx context.Context) (bool, error) {
	period := x.period()
	if period == "" {
		return false, nil
	}
	s, err := x.state(ctx)
	if w := x.worker.Load(); w != nil && s.Period != period {
		w.Wake(0)
	}
	return s.Period == period, err
}

// Builder returns the worker that keeps the index complete.
func (x *Index) Builder(r *job.Runner) *job.Worker {
	w := r.Worker(job.Job{Name: x.Name + " index", Shards: 1, Every: time.Hour, Lease: time.Minute, Yield: true,
		Backoff: ashlar.Backoff{Min: 10 * time.Second, Max: 10 * time.Minute}, Turn: x.turn})
	x.worker.Store(w)
	return w
}

func (x *Index) turn(ctx context.Context, t *job.Turn) error {
	next := state{Period: x.period(), Built: x.Now()}
	switch last, err := x.state(ctx); {
	case err != nil:
		return job.Skip(err)
	case next.Period == "", last.Period == next.Period && next.Built.Sub(last.Built).Abs() < rebuildAfter:
		return nil
	}
	if mine, err := t.Hold(ctx); !mine {
		return job.Skip(err)
	}
	if err := x.build(ctx); err != nil {
		return err
	}
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return x.Commit(ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: x.stateKey(), Value: value}}})
}

// build writes only what differs, so one that was interrupted loses little. It compares all rows with one
// section of the entries at a time.
func (x *Index) build(ctx context.Context) (err error) {
	first := append(x.stateKey(), 0)
	for start, end := first, row.Successor(first); err == nil && !bytes.Equal(start, end); {
		var s *section
		if s, err = x.readSection(ctx, start, end); err == nil {
			start, err = s.End, x.buildSection(ctx, s)
		}
	}
	return err
}

// section is a range of the entries.
type section struct {
	meta.ScanRequest
	seed maphash.Seed
	// hashes are sorted, and claimed says for each whether a row has that entry.
	hashes  []uint64
	claimed []bool
}

// readSection returns the first section of a range.
func (x *Index) readSection(ctx context.Context, start, end []byte) (*section, error) {
	s := &section{ScanRequest: meta.ScanRequest{Start: start, End: end, Limit: pageRows}, seed: maphash.MakeSeed()}
	for e, err := range x.Shard(0).Rows(ctx, s.ScanRequest) {
		if err != nil {
			return nil, err
		}
		if len(s.hashes) == cmp.Or(x.sectionEntries, sectionEntries) {
			s.End = e.Key
			break
		}
		s.hashes = append(s.hashes, maphash.Bytes(s.seed, e.Key))
	}
	slices.Sort(s.hashes)
	s.claimed = make([]bool, len(s.hashes))
	return s, nil
}

func (s *section) find(entry []byte) (int, bool) {
	return slices.BinarySearch(s.hashes, maphash.Bytes(s.seed, entry))
}

// claim notes that a row has an entry, and reports whether that belongs into the section and is missing.
func (s *section) claim(entry []byte) (missing bool) {
	if bytes.Compare(entry, s.Start) < 0 || bytes.Compare(entry, s.End) >= 0 {
		return false
	}
	i, found := s.find(entry)
	if !found || s.claimed[i] {
		return true
	}
	s.claimed[i] = true
	return false
}

func (x *Index) buildSection(ctx context.Context, s *section) error {
	if err := x.fill(ctx, s.claim); err != nil || !slices.Contains(s.claimed, false) {
		return err
	}
	for e, err := range x.Shard(0).Rows(ctx, s.ScanRequest) {
		if i, found := s.find(e.Key); err == nil && found && !s.claimed[i] {
			err = x.retire(ctx, &e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fill adds the entries that are missing. It needs no conditions: an outdated entry does no harm.
func (x *Index) fill(ctx context.Context, isMissing func(entry []byte) bool) error {
	var missing []meta.Put
	for r, err := range x.Shard(0).Rows(ctx, meta.ScanRequest{Start: x.Prefix, End: row.Successor(x.Prefix), Limit: pageRows}) {
		var terms []string
		if err == nil {
			terms, err = x.Terms(&r)
		}
		for _, term := range terms {
			if entry := x.entry(term, r.Key); isMissing(entry) {
				missing = append(missing, meta.Put{Key: entry, Value: []byte{format}})
			}
		}
		if err == nil && len(missing) >= pageRows {
			err, missing = x.Commit(ctx, 0, &meta.Txn{Puts: missing}), nil
		}
		if err != nil {
			return err
		}
	}
	if missing == nil {
		return nil
	}
	return x.Commit(ctx, 0, &meta.Txn{Puts: missing})
}

// retire deletes an entry unless its row has the term. A lasting entry first gets the date.
func (x *Index) retire(ctx context.Context, entry *meta.Row) error {
	dated := len(entry.Value) == 9
	if dated && x.Now().Sub(time.Unix(int64(binary.LittleEndian.Uint64(entry.Value[1:])), 0)) < lastingFor {
		return nil
	}
	term, key := x.parse(entry.Key)
	r, err := x.Get(ctx, 0, key)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondAbsent}}, Deletes: [][]byte{entry.Key}}
	if r != nil {
		if terms, err := x.Terms(r); err != nil || slices.Contains(terms, term) {
			return err
		}
		txn.Conds[0] = meta.Cond{Key: key, Kind: meta.CondVersion, Version: r.Version}
	}
	if x.lasts(term) && !dated {
		txn.Puts = []meta.Put{{Key: entry.Key, Value: binary.LittleEndian.AppendUint64([]byte{format}, uint64(x.Now().Unix()))}}
	}
	if err := x.Commit(ctx, 0, txn); !errors.As(err, new(*meta.ConditionError)) {
		return err
	}
	return nil
}
