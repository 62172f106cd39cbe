package console

import (
	"fmt"
	"net/http"
	"strings"

	"ashlar/placement/health"
)

// events are what `ashlar events` prints.
func (c *Console) events(r *http.Request) (any, error) {
	h, err := c.Cluster.History(r.Context())
	return h.Latest(), err
}

// trend is what `ashlar room` prints.
type trend struct{ health.Trend }

func (c *Console) capacityPage(r *http.Request) (any, error) {
	h, err := c.Cluster.History(r.Context())
	if err != nil {
		return nil, err
	}
	st, err := c.Cluster.Status(r.Context())
	return trend{h.Trend(st, c.Clock())}, err
}

// Classes are the trend of STANDARD, and the others.
func (t trend) Classes() (all []trend) {
	for _, one := range t.All() {
		all = append(all, trend{one})
	}
	return all
}

// rowsOfTrend is how many samples the table has.
const rowsOfTrend = 20

// Rows are some of the samples, the newest first.
func (t trend) Rows() []health.Sample { return t.Some(rowsOfTrend) }

// Size of the picture, in its own units.
const trendWidth, trendHeight = 1000, 300

// Drawn reports whether the samples cover enough time to draw a chart.
func (t trend) Drawn() bool { return len(t.Samples) > 1 && t.Last().At.After(t.Samples[0].At) }

// Last is the newest sample.
func (t trend) Last() health.Sample { return t.Samples[len(t.Samples)-1] }

// Top is how many bytes the upper edge of the picture stands for.
func (t trend) Top() (top uint64) {
	for _, s := range t.Samples {
		top = max(top, s.StoredBytes, s.UsableBytes)
	}
	return top
}

// Stored is the outline of the area that shows the stored bytes. Usable is the line that shows the usable
// capacity.
func (t trend) Stored() string {
	return fmt.Sprintf("0,%d %s%d,%d", trendHeight, t.line(func(s health.Sample) uint64 { return s.StoredBytes }), trendWidth, trendHeight)
}

// Usable is described at Stored.
func (t trend) Usable() string {
	return t.line(func(s health.Sample) uint64 { return s.UsableBytes })
}

func (t trend) line(bytes func(health.Sample) uint64) string {
	var b strings.Builder
	first, top := t.Samples[0].At, float64(max(1, t.Top()))
	span := float64(t.Last().At.Sub(first))
	for _, s := range t.Samples {
		fmt.Fprintf(&b, "%.1f,%.1f ", float64(s.At.Sub(first))/span*trendWidth, (1-float64(bytes(s))/top)*trendHeight)
	}
	return b.String()
}
