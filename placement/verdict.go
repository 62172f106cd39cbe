package placement

import (
	"sync"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// verdictShare is the part of the time that a leader may spend on judging the cluster: half
// a second each time with 65,536 groups, and everybody may ask.
const verdictShare = 4

// verdict is the last judgment of a leader. It is given to all who ask while it is new.
type verdict struct {
	sync.Mutex
	judged *judged
	until  time.Time
}

// judged is a status with what it was made from. It is never changed.
type judged struct {
	view
	status health.Status
	reply  *wire.StatusReply
}

// status judges the cluster as this moment shows it, or lately did.
func (s *scheduler) status() (*wire.StatusReply, error) {
	j, err := s.judge()
	if err != nil {
		return nil, err
	}
	return j.reply, nil
}

func (s *scheduler) judge() (*judged, error) {
	s.verdict.Lock()
	defer s.verdict.Unlock()
	now := time.Now()
	if now.Before(s.verdict.until) {
		return s.verdict.judged, nil
	}
	j := &judged{view: *s.view.Load()}
	j.facts.Now = now
	j.facts.Members, j.facts.Leader = s.members(now), s.m.cfg.Name
	j.facts.Services = s.services(j.facts.Services, j.m)
	j.facts.Rejected = s.rejected()
	j.facts.Links = s.links(j.facts.Links)
	j.facts.Backups = s.past.backups()
	j.status = health.Judge(j.m, j.facts)
	var err error
	if j.reply, err = encodeStatus(j.status); err != nil {
		return nil, err
	}
	end := time.Now()
	s.verdict.judged, s.verdict.until = j, end.Add((verdictShare-1)*end.Sub(now))
	return j, nil
}
