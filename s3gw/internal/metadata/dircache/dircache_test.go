package dircache

import (
	"fmt"
	"testing"
	"time"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
)

func TestEntriesOfANewGatewaySurviveTheFirstHit(t *testing.T) {
	now, m := time.Now(), &topology.Map{Level: topology.Level6}
	c := Cache[int]{Kind: 'b', Meta: metatest.NewModel(), Lag: time.Second, Map: func() *topology.Map { return m }, Now: func() time.Time { return now }}
	const names = 1000
	misses := 0
	for i := range 2 * names {
		name := fmt.Sprint(i % names)
		if _, ok := c.Get(t.Context(), name); !ok {
			misses++
			c.Put(name, i, c.Begin())
		}
	}
	if most := names + int(c.Lag/expiryInterval) + 1; misses > most {
		t.Errorf("%d misses, want at most %d", misses, most)
	}
}
