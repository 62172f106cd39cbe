package placement

import (
	"maps"
	"sync"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

const (
	// rejectedFor is longer than the pause after which a service, or its unit, tries again.
	rejectedFor = 30 * time.Second
	rejectedMax = 256
)

// rejected remembers the services that were too old for the map, so that the status can name them.
type rejected struct {
	sync.Mutex
	at map[health.Service]time.Time
}

func (r *rejected) add(s health.Service) {
	s = health.Service{Role: s.Role, Name: s.Name, Version: s.Version, Level: s.Level}
	r.Lock()
	defer r.Unlock()
	if r.at == nil {
		r.at = map[health.Service]time.Time{}
	}
	if _, known := r.at[s]; known || len(r.at) < rejectedMax {
		r.at[s] = time.Now()
	}
}

func (r *rejected) list() (all []*wire.Service) {
	r.Lock()
	defer r.Unlock()
	maps.DeleteFunc(r.at, func(_ health.Service, at time.Time) bool { return time.Since(at) > rejectedFor })
	for s := range r.at {
		all = append(all, wire.FromService(s))
	}
	return all
}

// rejected returns the services that any member has rejected lately.
func (s *scheduler) rejected() (all []health.Service) {
	told := s.m.rejected.list()
	s.pings.Lock()
	defer s.pings.Unlock()
	for _, reply := range s.pings.reply {
		told = append(told, reply.GetRejected()...)
	}
	for _, w := range told {
		all = append(all, wire.ToService(w))
	}
	return all
}
