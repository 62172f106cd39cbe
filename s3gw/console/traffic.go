package console

import (
	"cmp"
	"net/http"
	"slices"
	"sync"
	"time"
)

const trafficMinutes = 60

// Traffic counts a gateway's requests of the last hour, by minute and operation. The zero value
// is ready for use.
type Traffic struct {
	mu      sync.Mutex
	minutes [trafficMinutes]struct {
		number     int64 // minutes since 1970
		operations map[string]counts
	}
}

type counts struct{ Requests, Rejected, Failed, Received, Sent int64 }

func (c counts) plus(o counts) counts {
	return counts{c.Requests + o.Requests, c.Rejected + o.Rejected, c.Failed + o.Failed, c.Received + o.Received, c.Sent + o.Sent}
}

// Count adds a request that ended at the given time. A nil Traffic counts nothing.
func (t *Traffic) Count(end time.Time, operation string, status int, received, sent int64) {
	if t == nil {
		return
	}
	one := counts{Requests: 1, Received: received, Sent: sent}
	if status >= http.StatusInternalServerError {
		one.Failed = 1
	} else if status >= http.StatusBadRequest {
		one.Rejected = 1
	}
	number := end.Unix() / 60
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.minutes[uint64(number)%trafficMinutes]
	if m.number != number || m.operations == nil {
		m.number, m.operations = number, map[string]counts{}
	}
	m.operations[operation] = m.operations[operation].plus(one)
}

type trafficPage struct {
	Charts     []chart
	Operations []operation
}

type operation struct {
	Name string
	counts
}

// chart has a bar for each minute, the oldest first, in percent of the peak.
type chart struct {
	Title       string
	Bytes       bool
	Total, Peak int64
	Bars        [trafficMinutes]uint64
}

func (t *Traffic) page(now time.Time) (p trafficPage) {
	var minutes [trafficMinutes]counts
	operations := map[string]counts{}
	t.mu.Lock()
	for _, m := range t.minutes {
		if age := now.Unix()/60 - m.number; age >= 0 && age < trafficMinutes {
			for name, c := range m.operations {
				minutes[trafficMinutes-1-age] = minutes[trafficMinutes-1-age].plus(c)
				operations[name] = operations[name].plus(c)
			}
		}
	}
	t.mu.Unlock()
	draw := func(c chart, value func(counts) int64) {
		for _, m := range minutes {
			c.Total, c.Peak = c.Total+value(m), max(c.Peak, value(m))
		}
		for i, m := range minutes {
			c.Bars[i] = share(uint64(value(m)), uint64(c.Peak))
		}
		p.Charts = append(p.Charts, c)
	}
	draw(chart{Title: "Requests"}, func(c counts) int64 { return c.Requests })
	draw(chart{Title: "Server errors"}, func(c counts) int64 { return c.Failed })
	draw(chart{Title: "Received", Bytes: true}, func(c counts) int64 { return c.Received })
	draw(chart{Title: "Sent", Bytes: true}, func(c counts) int64 { return c.Sent })
	for name, c := range operations {
		p.Operations = append(p.Operations, operation{name, c})
	}
	slices.SortFunc(p.Operations, func(a, b operation) int {
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.Name, b.Name))
	})
	return p
}

func (v *visit) traffic() error {
	if !v.operator {
		v.section = bucketsPath
		return errNotOperator
	}
	return v.page("traffic", "Traffic", v.Gateway.Traffic.page(v.Clock()))
}
