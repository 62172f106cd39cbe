package stripe

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/race/racetest"
)

// Slow clients need many times the memory of the gateway and of the coordinators. A client that
// stops holds none of the gateway's, and all get their bytes.
func TestManySlowClientsShareBoundedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clients := racetest.Scaled(256, 96)
		k, data := newCluster(t, 12), randomBytes(ashlar.MiB, 4)
		ext := k.write(t, "k", data)
		k.settled(t, 12)
		g := k.direct(t, 32*ashlar.MiB, 0)
		var wg sync.WaitGroup
		for i := range clients {
			wg.Go(func() {
				r, err := g.ReadStripes(t.Context(), wire.ReadRequest{Key: "k", Extents: []ashlar.Extent{ext}, Length: uint64(len(data))})
				if err != nil {
					t.Error(err)
					return
				}
				defer r.Close()
				want, p := data, make([]byte, 65_000+i)
				for n := 0; err == nil; n++ {
					_, err = wire.Lend(r, p, func(b []byte) {
						if !bytes.HasPrefix(want, b) {
							t.Errorf("client %d: wrong bytes", i)
						}
						want = want[min(len(b), len(want)):]
					})
					if n == 0 {
						time.Sleep(time.Minute)
					}
				}
				if err != io.EOF || len(want) > 0 {
					t.Errorf("client %d: %d bytes are missing: %v", i, len(want), err)
				}
			})
		}
		synctest.Wait()
		if n := int(g.relayed.Load()); n < clients-24 || n == clients {
			t.Errorf("%d reads through a coordinator; the gateway has memory for 24", n)
		}
		time.Sleep(50 * time.Second)
		if used := g.reader.c.cfg.Memory.Read.Used() + k.c.cfg.Memory.Read.Used(); used != 0 {
			t.Errorf("clients that do not read hold %d bytes", used)
		}
		wg.Wait()
	})
}
