package operate

import (
	"context"
	"strings"
	"testing"

	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestTheReportNamesObjectsThatAreDamagedBeyondRepair(t *testing.T) {
	for waiting, want := range []string{StripesWhole, StripesUnreadable} {
		c := &Cluster{
			Maps: func() *topology.Map { return &topology.Map{} },
			Meta: metatest.NewModel(),
			Status: func(context.Context) (health.Status, error) {
				return health.Status{RepairPieces: uint64(waiting), UnreadableStripes: 1, UnreadableObjects: []string{"b/k"}}, nil
			},
		}
		r, err := c.repairs(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Count = &wire.Count{Stripes: 1, Pieces: 6, RowsChecked: true} // the indexes list every piece
		r.setStatus()
		var text strings.Builder
		if err := r.Render(&text); err != nil {
			t.Fatal(err)
		}
		if r.Verdict != want || strings.Contains(text.String(), "b/k") != (want == StripesUnreadable) {
			t.Errorf("with %d waiting pieces:\n%s", waiting, &text)
		}
	}
}
