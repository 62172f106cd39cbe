package catalog

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/placement/health"
	"ashlar/s3gw/store/row"
)

// The status recognizes a closed partition by this error, whenever the wait happens to end.
func TestAWaitThatEndsDuringAReadNamesThePartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b := &Catalog{shared: &shared{}}, &Bucket{Name: "photos", Row: &row.Bucket{}}
		_, err := c.AwaitLayout(t.Context(), b, func(ctx context.Context, _ string) (*Bucket, error) {
			time.Sleep(4 * time.Second)
			return b, ctx.Err()
		})
		if err == nil || !strings.Contains(err.Error(), health.CheckMisplaced) {
			t.Error(err)
		}
	})
}
