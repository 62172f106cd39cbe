package alerter

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/health"
)

const mutesMax = 1000

// mute has the rank that its key had when it began.
type mute struct {
	alert.Mute
	Key  string `json:"key"`
	Rank int    `json:"rank"`
}

func (m mute) expired(now time.Time) bool { return !m.Until.IsZero() && !now.Before(m.Until) }

// covers follows a problem into its later stages, but not to another fault of the same disk.
func (m mute) covers(p problem, now time.Time) bool {
	same := p.Code == m.Code || p.Code == health.DiskReplace || slices.Contains(outages, p.Code)
	return p.key == m.Key && p.rank <= m.Rank && same && !m.expired(now)
}

// ended reports whether the time is over, or the problem has become worse or is resolved.
func (m mute) ended(l *ledger, now time.Time) bool {
	w, open := l.Watched[m.Key]
	return m.expired(now) || w.Rank > m.Rank || !open && m.Until.IsZero()
}

func (s *survey) mutedSubjects() map[string][]string {
	subjects := map[string][]string{}
	for _, p := range s.problems {
		if p.muted {
			subjects[p.Code] = append(subjects[p.Code], p.Subject)
		}
	}
	return subjects
}

// matches lets an operator leave out the subject.
func matches(asked, p alert.Problem) bool {
	return strings.EqualFold(asked.Code, p.Code) && (asked.Subject == "" || asked.Subject == p.Subject)
}

// newMute finds the one problem that an operator means.
func (s *survey) newMute(asked alert.Problem) (m mute, err error) {
	for _, p := range s.problems {
		switch {
		case !matches(asked, p.Problem):
		case m.Key != "" && m.Key != p.key:
			return m, invalid("%s has several subjects: name one, such as %q", p.Code, p.Subject)
		default:
			m.Problem, m.Key = p.Problem, p.key
		}
	}
	if m.Key == "" {
		return m, invalid("%q is not a present warning: `ashlar alert status` lists them", asked)
	}
	for _, p := range s.problems {
		if p.key == m.Key {
			m.Rank = max(m.Rank, p.rank)
		}
	}
	if m.Rank >= rankCritical {
		return m, ashlar.E(op, "", ashlar.Denied, fmt.Errorf("%s cannot be muted, because requests fail or data is at risk: `ashlar status` has the remedy", m.Code))
	}
	return m, nil
}

// Mute silences a problem for d or, if that is zero, until it is resolved.
func (a *Alerter) Mute(ctx context.Context, to Writer, asked alert.Problem, d time.Duration) (alert.Status, error) {
	if d < 0 {
		return alert.Status{}, invalid("the duration of a mute must not be negative")
	}
	m, err := a.observe(ctx, 0, nil).newMute(asked)
	if err != nil {
		return alert.Status{}, err
	}
	if d > 0 {
		m.Until = time.Now().Add(d).UTC()
	}
	return a.command(ctx, to, func(p *policy) error {
		p.Mutes = slices.DeleteFunc(p.Mutes, func(other mute) bool { return other.Key == m.Key && other.Code == m.Code })
		if len(p.Mutes) >= mutesMax {
			return invalid("%d warnings are muted already: end some with `ashlar alert unmute`", mutesMax)
		}
		p.Mutes = append(p.Mutes, m)
		return nil
	})
}

// Unmute ends mutes, by the name that their problem had or has now.
func (a *Alerter) Unmute(ctx context.Context, to Writer, asked alert.Problem) (alert.Status, error) {
	s := a.observe(ctx, 0, nil)
	meant := func(m mute) bool {
		return matches(asked, m.Problem) ||
			slices.ContainsFunc(s.problems, func(p problem) bool { return matches(asked, p.Problem) && m.covers(p, s.now) })
	}
	return a.command(ctx, to, func(p *policy) error {
		if !slices.ContainsFunc(p.Mutes, meant) {
			return invalid("%q is not muted: `ashlar alert status` lists the mutes", asked)
		}
		p.Mutes = slices.DeleteFunc(p.Mutes, meant)
		return nil
	})
}

// endMutes removes those that have ended, so that they cannot cover a later problem.
func (a *Alerter) endMutes(ctx context.Context) {
	err := a.change(ctx, a.quorum, func(p *policy) error {
		a.mu.Lock()
		defer a.mu.Unlock()
		p.Mutes = slices.DeleteFunc(p.Mutes, func(m mute) bool { return m.ended(&a.mu.ledger, time.Now()) })
		return nil
	}, false)
	if err != nil {
		a.cfg.Log.Debug("mutes that have ended are kept until the next round", "error", err)
	}
}
