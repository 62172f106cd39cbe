package metatest

import (
	"ashlar"
	"ashlar/daemon/meta"
)

func (s *suite) guardedReads() {
	s.mustCommit(meta.Txn{Puts: []meta.Put{put("there", ""), put("k", "v")}})
	for _, key := range []string{"there", "missing"} {
		for _, exists := range []bool{true, false} {
			ctx := s.ctx()
			store := meta.Bind(s.store, meta.Options{Guard: meta.Guard{Key: []byte(key), Exists: exists}, Journaled: exists})
			_, found := store.Get(ctx, 0, []byte("k"))
			_, absent := store.Get(ctx, 0, []byte("none"))
			page, scanned := store.Scan(ctx, 0, meta.ScanRequest{})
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
