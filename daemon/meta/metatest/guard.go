package metatest

import (
	"ashlar"
	"ashlar/daemon/meta"
)

func (s *suite) guardedReads() {
	s.mustCommit(meta.Txn{Puts: []meta.Put{put("there", ""), put("k", "v")}})
	for _, key := range []string{"there", "missing"} {
		for _, exists := range []bool{true, false} {
			ctx := meta.WithJournaled(meta.WithGuard(s.ctx(), meta.Guard{Key: []byte(key), Exists: exists}), exists)
			_, found := s.store.Get(ctx, 0, []byte("k"))
			_, absent := s.store.Get(ctx, 0, []byte("none"))
			page, scanned := s.store.Scan(ctx, 0, meta.ScanRequest{})
			if exists != (key == "there") {
				for _, err := range []error{found, absent, scanned} {
					s.wantCondition(err, 0, nil)
				}
			} else if found != nil || !ashlar.Is(absent, ashlar.NotFound) || scanned != nil || len(page.Rows) != 2 {
				s.Errorf("under a guard that holds: %v, %v, %d rows, %v", found, absent, len(page.Rows), scanned)
			}
		}
	}
}
