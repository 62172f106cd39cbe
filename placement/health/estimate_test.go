package health

import "testing"

func TestTimeLeftWaitsForEnoughData(t *testing.T) {
	for _, c := range []struct {
		done, left, rate uint64
		want             int64
	}{
		{20 << 10, 1 << 30, 10 << 10, 0}, // the first two seconds
		{64 << 20, 1 << 30, 16 << 20, 65},
		{60 << 20, 1 << 40, 1 << 20, 1<<20 + 1},
		{1 << 30, 1, 1 << 20, 1},
	} {
		if got := (&Progress{BytesDone: c.done, BytesLeft: c.left, BytesPerSecond: c.rate}).estimate(MoveFacts{}, Work{}); got != c.want {
			t.Errorf("%+v: %d s", c, got)
		}
	}
}
