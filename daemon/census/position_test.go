package census

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// begun returns the position of a check that has completed one of four ranges.
func begun(m *topology.Map) *position {
	p := newPosition(m)
	p.Saved, p.Bits, p.Done, p.Count.Done = time.Now(), 2, []byte{1}, 1
	return p
}

func TestOnlyARecentPositionThatFitsIsContinued(t *testing.T) {
	m := &topology.Map{Epoch: 5, Settings: topology.Settings{GroupBits: 2}}
	for name, c := range map[string]struct {
		change    func(*position)
		continues bool
	}{
		"as stored":         {func(*position) {}, true},
		"just in time":      {func(p *position) { p.Saved = p.Saved.Add(-positionFor) }, true},
		"too old":           {func(p *position) { p.Saved = p.Saved.Add(-positionFor - 1) }, false},
		"from the future":   {func(p *position) { p.Saved = p.Saved.Add(positionFor + 1) }, false},
		"after another":     {func(p *position) { p.After[0]++ }, false},
		"of a newer map":    {func(p *position) { p.Epoch++ }, false},
		"too many ranges":   {func(p *position) { p.Bits, p.Done = 3, []byte{1, 0} }, false},
		"without a range":   {func(p *position) { p.Count.Done = 0 }, false},
		"malformed":         {func(p *position) { p.Done = nil }, false},
		"of a newer format": {func(p *position) { p.Version++ }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			rows, p := metatest.NewModel(), begun(m)
			c.change(p)
			if err := writeRow(t.Context(), rows, positionKey(), p); err != nil {
				t.Fatal(err)
			}
			census := New(Config{Store: rows})
			if got := census.loadPosition(t.Context(), m); got.Saved.IsZero() == c.continues {
				t.Errorf("%s: %+v", name, got)
			}
			if err := writeRow(t.Context(), rows, []byte{KindCount}, countRow{Version: rowVersion + 1}); err != nil {
				t.Fatal(err)
			}
			if got := census.loadPosition(t.Context(), m); !got.Saved.IsZero() {
				t.Errorf("%s: continued, although the last count cannot be read", name)
			}
		})
	}
}

func TestAFormerLeaderStopsOnceItsSuccessorHasStoredAPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, hosts := newRestarting(t, 100)
		check, err := hosts[0].running.Load().begin(wire.CountRequest{ID: ashlar.ID{1}}, nil, &health.CheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(saveMin + time.Second)
		o.leader.Store(0)
		time.Sleep(saveMin)
		select {
		case <-check.done:
			t.Fatal("it has stopped, although nobody continues")
		default:
		}
		successor := begun(o.m)
		successor.Run = ashlar.ID{2}
		if err := writeRow(t.Context(), o.store, positionKey(), successor); err != nil {
			t.Fatal(err)
		}
		<-check.done
		if last, err := Last(t.Context(), o.store); last != nil || err != nil || !check.count().Ended.IsZero() || time.Since(successor.Saved) > saveMin {
			t.Errorf("it has ended after %v, with %+v, %v", time.Since(successor.Saved), last, err)
		}
	})
}

func TestAnIncompleteCheckIsContinuedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, hosts := newRestarting(t, 100)
		time.AfterFunc(5*time.Second, func() { hosts[1].cutOff.Store(true) }) // the first range is done by then
		for run, continued := range []bool{true, false} {
			check, err := hosts[0].running.Load().begin(wire.CountRequest{ID: ashlar.NewID()}, nil, &health.CheckRequest{})
			if err != nil {
				t.Fatal(err)
			}
			<-check.done
			if p := hosts[0].loadPosition(t.Context(), o.m); len(check.count().Silent) != 1 || p.Count.Done > 0 != continued || !continued && check.kept != 0 {
				t.Errorf("run %d: %d ranges are kept for the next, and %v of its work; %+v", run, p.Count.Done, check.kept, check.count())
			}
		}
	})
}

func TestAPositionThatIsNotStoredIsLogged(t *testing.T) {
	rows := &failingStore{Store: metatest.NewModel()}
	defer rows.wantNoTimers(t)
	var log strings.Builder
	cfg := Config{
		Store: rows, Log: slog.New(slog.NewTextHandler(&log, nil)), Period: time.Hour,
		Maps: func() *topology.Map { return &topology.Map{} }, Orphans: func(context.Context, []rollcall.Held) {},
	}
	k := &coordinator{c: New(cfg), id: ashlar.ID{1}, position: begun(cfg.Maps())}
	var stored position
	if !k.savePosition(t.Context()) {
		t.Error("not stored")
	}
	if _, err := readRow(t.Context(), rows, positionKey(), &stored, &stored.Version); err != nil || stored.Run != k.id {
		t.Errorf("stored %+v, %v", stored, err)
	}
	k.c.loadPosition(t.Context(), &topology.Map{})
	if !k.c.LastComplete(t.Context()).IsZero() {
		t.Error("a position counts as a complete check")
	}
	rows.commits.Store(true)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if k.savePosition(stopped) || log.Len() > 0 {
		t.Errorf("on a host that stops: %q", &log)
	}
	if k.savePosition(t.Context()) || !strings.Contains(log.String(), "not stored") {
		t.Errorf("with a shard that fails: %q", &log)
	}
}
