package keys

import (
	"os"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/segment/segmenttest"
	"ashlar/tools/dev/devtest"
)

func TestCompareBuckets(t *testing.T) {
	t.Parallel()
	o, dir := BucketOptions{Count: 9, Requests: 100, Idle: time.Millisecond, Progress: func(string) {}}, segmenttest.MemoryDir(t)
	var out strings.Builder
	if err := CompareBuckets(t.Context(), "", dir, o, &out); err == nil || !strings.Contains(err.Error(), "--buckets 9") {
		t.Errorf("too few buckets: %v", err)
	}
	integrationtest.Slow(t, "starts two clusters")
	o.Count = 20
	if err := CompareBuckets(t.Context(), devtest.Program(t), dir, o, &out); err != nil || strings.Count(out.String(), "of CPU") != 9 {
		t.Errorf("%v\n%s", err, &out)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
