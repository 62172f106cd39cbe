package metatest

import (
	"fmt"
	"sync"

	"ashlar/daemon/meta"
)

func (s *suite) appendsAreNumberedInCommitOrder() {
	const writers, each = 4, 10
	log := []byte("log")
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				txn := meta.Txn{ID: newID()}
				txn.Append(log, fmt.Append(nil, w, i))
				for range 2 { // a retry appends nothing
					if err := s.commit(txn); err != nil {
						s.Errorf("append: %v", err)
					}
				}
			}
		})
	}
	wg.Wait()
	rejected := meta.Txn{Conds: []meta.Cond{cond(meta.CondExists, "none")}}
	rejected.Append(log, []byte("refused"))
	s.wantCondition(s.commit(rejected), 0, nil)
	s.wantCounter("log", writers*each)
	s.wantAbsent(string(rejected.Puts[0].Key))

	seen, last := map[string]bool{}, uint64(0)
	for n := range uint64(writers * each) {
		row := s.mustGet(string(meta.SequenceKey(log, n+1)))
		if row.Version <= last || seen[string(row.Value)] {
			s.Fatalf("row %d is %q of version %d, after version %d", n+1, row.Value, row.Version, last)
		}
		seen[string(row.Value)], last = true, row.Version
	}

	// A backup of an older replica may hold such a row; a restore puts it without an add.
	s.mustCommit(meta.Txn{Puts: rejected.Puts})
	s.wantValue(string(rejected.Puts[0].Key), "refused")
}
