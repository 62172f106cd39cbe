package trash

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

// slowDisks take a second for any delete.
type slowDisks struct{ wire.Stripes }

func (slowDisks) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	time.Sleep(time.Second)
	return nil
}

func TestAPageIsFreedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.Stripes, b.Referee = slowDisks{}, referee{}
		for i := range rowsPerPage {
			b.throw(t, 1, fmt.Sprint(i), 2*time.Hour, extents(1, 1))
		}
		began := time.Now()
		b.round(t.Context())
		if took, left := time.Since(began), len(b.left(t, 1)); took != time.Second || left != 0 {
			t.Errorf("%d rows left after %v", left, took)
		}
	})
}
