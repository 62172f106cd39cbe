package placement

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// healthEvery is how often the leader looks for health codes that have begun or ended. It logs
	// only what two checks in a row agree on, because much is over within seconds.
	healthEvery = 5 * time.Second
	// healthShare bounds the part of its time that the leader spends on these checks.
	healthShare = 20
	// healthEnded is the event of a code that is not raised any more.
	healthEnded = "HEALTH_ENDED"
	// levelNotice is for what is worth knowing and nothing to repair.
	levelNotice = slog.LevelInfo + 2
)

// subject is what a health code is raised for.
type subject struct{ code, name string }

// raised remembers which health codes were logged.
type raised struct {
	told map[subject]health.Severity
	// before is what the last check saw.
	before map[subject]bool
}

// look compares the current health codes with those that were logged. A code that has become more
// severe counts as new.
func (r *raised) look(codes []health.Code) (begun []health.Code, ended []subject) {
	now := map[subject]bool{}
	for _, c := range codes {
		s := subject{c.Code, c.Subject}
		if now[s] || c.Code == health.DiskFailed { // logged when it happens, with more details
			continue
		}
		now[s] = true
		if severity := c.Severity(); r.before[s] && r.told[s] != severity {
			if was, known := r.told[s]; !known || was == health.Notice {
				begun = append(begun, c)
			}
			r.told[s] = severity
		}
	}
	for s := range r.told {
		if !now[s] && !r.before[s] {
			ended = append(ended, s)
			delete(r.told, s)
		}
	}
	slices.SortFunc(ended, func(a, b subject) int { return slices.Compare([]string{a.code, a.name}, []string{b.code, b.name}) })
	r.before = now
	return begun, ended
}

// tellHealth logs which health codes begin and end until ctx ends. A new leader begins with
// all that are raised.
func (s *scheduler) tellHealth(ctx context.Context) {
	r, took := &raised{told: map[subject]health.Severity{}}, time.Duration(0)
	current := func() *topology.Map { return s.view.Load().m }
	for {
		if s.verdict.renewFor(ctx, ashlar.PollPause(ctx, max(healthEvery, healthShare*took)), current, s.judge) != nil {
			return
		}
		begin := time.Now()
		j, err := s.judge()
		took = time.Since(begin)
		if err != nil {
			continue // a caller of Status gets the error
		}
		begun, ended := r.look(j.status.Codes)
		for _, c := range begun {
			level := map[health.Severity]slog.Level{health.Critical: slog.LevelError, health.Warning: slog.LevelWarn, health.Notice: levelNotice}[c.Severity()]
			s.m.log.Log(ctx, level, c.Summary, append(fieldsOf(j.m, subject{c.Code, c.Subject}), "next", c.Next)...)
		}
		for _, e := range ended {
			s.m.log.Log(ctx, levelNotice, e.code+" is over", append(fieldsOf(j.m, e), "event", healthEnded)...)
		}
		s.past.look(begin, &j.status)
		s.keepHistory(ctx)
	}
}

// fieldsOf returns the log fields that name the subject of a health code.
func fieldsOf(m *topology.Map, s subject) []any {
	fields := []any{"code", s.code}
	if s.name == "" {
		return fields
	}
	if host := hostOf(m, s.name); host != nil {
		return append(append(fields, "disk", s.name), host...)
	}
	if slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return h.Name == s.name }) {
		return append(fields, "host", s.name)
	}
	return append(fields, "subject", s.name)
}

// hostOf names the host of a disk as a field; nil if there is no such disk.
func hostOf(m *topology.Map, disk any) []any {
	i := slices.IndexFunc(m.Disks, func(d topology.Disk) bool { return d.Name == disk })
	if i < 0 || m.Host(m.Disks[i].Host) == nil {
		return nil
	}
	return []any{"host", m.Host(m.Disks[i].Host).Name}
}
