package segment

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPulseRestsOnlyWhileTheLogIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pulse
		w := &writer{ended: make(chan struct{})}
		defer close(w.ended)
		p.start()
		go p.run(pulseBeats*time.Second, []*writer{w})
		beatsInAnHour := func() int64 {
			before := p.beats.Load()
			time.Sleep(time.Hour)
			synctest.Wait()
			return p.beats.Load() - before
		}
		if n := beatsInAnHour(); n > pulseBeats+1 {
			t.Errorf("%d beats of an idle log", n)
		}
		began := time.Now()
		for range 100 {
			<-p.wait()
		}
		if took := time.Since(began); took != 100*time.Second {
			t.Errorf("100 beats after a rest took %v", took)
		}
		w.busy.Store(1)
		if n := beatsInAnHour(); n != 3600 {
			t.Errorf("%d beats while a write hangs", n)
		}
	})
}
