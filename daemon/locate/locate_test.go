package locate

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// TestAsk drives one search for a piece through every order of responses that counts.
func TestAsk(t *testing.T) {
	current, before := topology.Seat{Disk: ashlar.DiskID{1}, Live: true}, topology.Seat{Disk: ashlar.DiskID{2}, Live: true}
	both, only := []topology.Seat{current, before}, []topology.Seat{current}
	no, bad, down := ashlar.NotFound, ashlar.Corrupt, ashlar.Unavailable
	const yes = ashlar.Internal // stands for no error
	for name, c := range map[string]struct {
		places    Places
		responses []ashlar.Kind // in the order of the questions, all of which must be asked
		want      ashlar.Kind
	}{
		"at its position":            {Places{Live: both}, []ashlar.Kind{yes}, yes},
		"at the disk before":         {Places{Live: both}, []ashlar.Kind{no, yes}, yes},
		"damaged at its position":    {Places{Live: both}, []ashlar.Kind{bad, yes}, yes},
		"brought between the two":    {Places{Live: both}, []ashlar.Kind{no, no, yes}, yes},
		"nowhere":                    {Places{Live: both}, []ashlar.Kind{no, no, no}, no},
		"damaged at the disk before": {Places{Live: both}, []ashlar.Kind{no, bad}, bad},
		"the disk before fails":      {Places{Live: both}, []ashlar.Kind{no, down}, down},
		"one disk, which lacks it":   {Places{Live: only}, []ashlar.Kind{no}, no},
		"the other one is offline":   {Places{Live: only, Away: true}, []ashlar.Kind{no}, down},
		"both are offline":           {Places{Away: true}, nil, down},
	} {
		asked := 0
		err := c.places.Ask(t.Context(), func(topology.Seat) error {
			asked++
			if asked > len(c.responses) || c.responses[asked-1] == yes {
				return nil
			}
			return ashlar.E("test", "", c.responses[asked-1], nil)
		})
		if asked != len(c.responses) || (err == nil) != (c.want == yes) || err != nil && !ashlar.Is(err, c.want) {
			t.Errorf("%s: %v after %d questions, want %v after %d", name, err, asked, c.want, len(c.responses))
		}
	}
}
