package sitesync

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/internal/standby/sitestore"
)

func TestOneVersionCannotKeepAClassFull(t *testing.T) {
	full := &rejection{}
	full.Full = true
	for name, c := range map[string]struct {
		attempt   error
		nextSends bool
	}{
		"stored":      {nil, true},
		"unreadable":  {sourceError{io.ErrUnexpectedEOF}, true},
		"rejected":    {&rejection{}, true},
		"still full":  {full, false},
		"no response": {io.ErrClosedPipe, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r route
			sends := func(result error) (sent bool) {
				_ = r.unlessFull(&sitestore.VersionState{}, func() error { // only the attempt matters
					sent = true
					return result
				})
				return sent
			}
			if !sends(full) || sends(nil) {
				t.Fatal("a rejection for lack of space does not begin a pause")
			}
			time.Sleep(fullPause)
			if !sends(c.attempt) {
				t.Fatal("nothing is sent after the pause")
			}
			if got := sends(nil); got != c.nextSends {
				t.Errorf("%s: the next version is sent: %t", name, got)
			}
		})
	}
}
