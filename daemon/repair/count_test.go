package repair

import (
	"bytes"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
)

func TestRebuildReadsEachPieceOnce(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.edit(func(m *topology.Map) { m.Settings.StripeBytes = 8 * ashlar.MiB })
		r.kill(2)
		if err := r.queue.Load().Close(); err != nil {
			t.Fatal(err)
		}
		r.share = r.pool.Share(32 * ashlar.MiB)
		r.start(t)
		data := bytes.Repeat([]byte("1234567"), 2_300_000)
		ext, err := r.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: int64(len(data))}, bytes.NewReader(data))
		if err != nil {
			t.Fatal(err)
		}
		r.objects["k"] = object{data, ext}
		r.reported(t)
		reads := func() (n uint64) {
			for _, l := range r.logs {
				n += l.Stats().Reads
			}
			return n
		}
		r.revive(t, 2)
		r.until(t, "repair", empty)
		if got := reads(); got != 2*(4+1) {
			t.Errorf("%d reads for two pieces, want four sources and the read back for each", got)
		}
		r.kill(0)
		r.kill(1)
		r.readAll(t)
	})
}
