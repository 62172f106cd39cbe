package rebalance

import (
	"strings"
	"testing"

	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
)

func TestRenderPlan(t *testing.T) {
	p := plan.Plan{
		ID: "plan-3f9a12bc", Epoch: 8812,
		Zones: []plan.Zone{
			{Name: "a", Now: plan.Share{Hosts: 3, Disks: 12, RawBytes: 12 << 40}, After: plan.Share{Hosts: 3, Disks: 12, RawBytes: 12 << 40}},
			{Name: "b", Now: plan.Share{Hosts: 1, Disks: 4, RawBytes: 4 << 40}, After: plan.Share{Hosts: 2, Disks: 8, RawBytes: 8 << 40}},
		},
		UsableBytes: plan.Usable{Now: 8 << 40, After: 16 << 40},
		Survives:    plan.Change{Now: health.Survival{Disks: 2, Zones: -1}, After: health.Survival{Disks: 2, Hosts: 1}},
		Cost:        plan.Cost{Seats: 9, Bytes: 2 << 40, Least: 1 << 40, BudgetBytes: 64 << 20, Seconds: 65536},
	}
	for _, c := range []struct {
		name string
		edit func(*plan.Plan)
		want string
	}{
		{"it buys something", func(*plan.Plan) {}, `plan-3f9a12bc (from epoch 8812; nothing has changed yet)
             now                               after
  zone a     3 hosts, 12 disks, 12.0 TiB raw   same
  zone b     1 host, 4 disks, 4.0 TiB raw      2 hosts, 8 disks, 8.0 TiB raw
  usable     8.0 TiB                           16.0 TiB
  survives   2 disks | 0 hosts | 0 zones       2 disks | 1 host | 0 zones
  moves      2.0 TiB (the least possible is 1.0 TiB), of that 0 B between zones (0 B)
  time       about 18 h at 64.0 MiB/s on a host, longer while clients are busy
Next:  ashlar apply plan-3f9a12bc
`},
		{"it buys nothing", func(p *plan.Plan) { p.Nothing, p.Limits, p.Zones = true, []string{"b"}, nil }, `plan-3f9a12bc (from epoch 8812; nothing has changed yet)
             now                           after
  usable     8.0 TiB                       16.0 TiB
  survives   2 disks | 0 hosts | 0 zones   2 disks | 1 host | 0 zones
  moves      2.0 TiB (the least possible is 1.0 TiB), of that 0 B between zones (0 B)
  time       about 18 h at 64.0 MiB/s on a host, longer while clients are busy
  This plan adds neither capacity nor fault tolerance.
  Zone b is full first, as the smallest: more space comes from disks there, or in all zones.
Next:  ashlar apply plan-3f9a12bc
`},
		{"nothing to do", func(p *plan.Plan) { *p = plan.Plan{Filling: 3} }, `Nothing to move: the data is spread as evenly as possible.
  3 positions that were reassigned earlier stay where they are. Plan again when ` + "`ashlar moves`" + ` shows none.
`},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b strings.Builder
			p := p
			c.edit(&p)
			if err := (Plan{ID: p.ID, Plan: p}).Render(&b); err != nil || b.String() != c.want {
				t.Errorf("%v; printed\n%s\nwant\n%s", err, b.String(), c.want)
			}
		})
	}
}

func TestRenderMoves(t *testing.T) {
	for _, c := range []struct {
		m    plan.Moves
		want string
	}{
		{plan.Moves{BudgetBytes: 64 << 20, BudgetIsDefault: true}, "Nothing moves.\n  budget   what clients leave; for rewrites, 32.0 MiB/s for each disk (default)\n"},
		{plan.Moves{BudgetBytes: 200 << 20, Filling: 7, Paused: true, Drained: []plan.Rest{{Disk: "b1/d02", Fills: 7}}}, `7 positions of groups are being filled. Moves are paused: only missing pieces are rebuilt.
  budget   200.0 MiB/s on each host
  drained  b1/d02: 7 positions are filled from it
Next:  ashlar moves resume
`},
	} {
		var b strings.Builder
		if err := (Moves{Moves: c.m}).Render(&b); err != nil || b.String() != c.want {
			t.Errorf("%v; printed\n%s\nwant\n%s", err, b.String(), c.want)
		}
	}
}

func TestFilledSince(t *testing.T) {
	left := filledSince(9)
	m := &topology.Map{Groups: []topology.Group{{Fills: []topology.Fill{{Position: 1, Since: 9}, {Position: 2, Since: 8}}}, {Fills: []topology.Fill{{Position: 0, Since: 9}}}}}
	if n := left(m); n != 2 {
		t.Errorf("%d seats of the epoch are being filled, want 2", n)
	}
	m.Groups[0].Fills[0].Since = 10 // its successor died, and it has another one
	m.Groups[1].Fills = nil
	if n := left(m); n != 1 {
		t.Errorf("%d are left, want 1", n)
	}
	m.Double(11)
	if n := left(m); n != 1 {
		t.Errorf("%d are left after the groups were doubled, want 1", n)
	}
}
