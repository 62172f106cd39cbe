package auditlog

// No record leaves the log before its time, so a flood of them would take space from everybody. Each gateway
// therefore gives each account a share of the log, and rejects changes beyond it. A user has half of the
// account's, so that one cannot stop the others. The operator's account has no limit, but each of its users has.

import (
	"context"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/s3"
)

const (
	shareBytes = 64 * ashlar.MiB
	// A share refills so that defaultDays of records take 1/sharesOfDisks of the disks, but by at least shareRateMin
	// bytes a second.
	sharesOfDisks, shareRateMin = 100, 512
	// sharesMax is the number of remembered shares at which those that have refilled are forgotten.
	sharesMax = 4096
)

// purpose separates shares, so that one kind of request cannot use up that of another.
type purpose string

const (
	forChanges     purpose = "changes"
	forRevocations purpose = "revocations"
	forSignIns     purpose = "sign-ins"
	forFailures    purpose = "failures"
)

// holder is an account, or with an actor one of its users or roles.
type holder struct {
	purpose        purpose
	account, actor string
}

// shares has the time at which each share will have refilled.
type shares struct {
	mu      sync.Mutex
	refills map[holder]time.Time
	sweepAt int
}

// holdersOf returns the shares that a record counts against.
func (l *Log) holdersOf(r *audit.Record, p purpose) []holder {
	actor, account := r.Actor, holder{p, r.Account, ""}
	if strings.Contains(actor, ":assumed-role/") { // the caller chooses the name of a session
		actor = actor[:strings.LastIndexByte(actor, '/')]
	}
	switch operator, root := r.Account != "" && r.Account == l.Operator, isRoot(r); {
	case operator && root:
		return nil
	case operator, root: // the users of an account cannot keep its root from stopping them
		return []holder{{p, r.Account, actor}}
	}
	return []holder{{p, r.Account, actor}, account}
}

// refillOf returns how long some bytes of a share take to refill.
func (l *Log) refillOf(h holder, bytes int64) time.Duration {
	var capacity float64
	if m := l.Map(); m != nil {
		for i := range m.Disks {
			capacity += float64(m.Disks[i].Bytes)
		}
	}
	perSecond := max(capacity/sharesOfDisks/(defaultDays*24*time.Hour).Seconds(), shareRateMin)
	if h.actor != "" {
		perSecond /= 2
	}
	return time.Duration(float64(bytes) / perSecond * float64(time.Second))
}

// hasShare reports whether none of the record's shares is used up.
func (l *Log) hasShare(r *audit.Record, p purpose) bool {
	l.shares.mu.Lock()
	defer l.shares.mu.Unlock()
	for _, h := range l.holdersOf(r, p) {
		owed := l.shares.refills[h].Sub(l.Now())
		if owed > 0 && owed >= l.refillOf(holder{}, l.ShareBytes) { // a user's refills in the same time
			return false
		}
	}
	return true
}

func (l *Log) charge(r *audit.Record, p purpose, bytes int) {
	if bytes == 0 {
		return
	}
	s, now := &l.shares, l.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range l.holdersOf(r, p) {
		from := s.refills[h]
		if from.Before(now) {
			from = now
		}
		s.refills[h] = from.Add(l.refillOf(h, int64(bytes)))
	}
	if len(s.refills) < max(s.sweepAt, sharesMax) {
		return
	}
	for h, at := range s.refills {
		if at.Before(now) {
			delete(s.refills, h)
		}
	}
	s.sweepAt = 2 * len(s.refills)
}

func purposeOf(r *audit.Record) purpose {
	switch {
	case isSignIn(r):
		return forSignIns
	case r.MayRevoke():
		return forRevocations
	}
	return forChanges
}

// isRoot is not deceived by a user whose path or name ends like the ARN of a root.
func isRoot(r *audit.Record) bool {
	return strings.HasSuffix(r.Actor, ":root") && !strings.Contains(r.Actor, "/")
}

func isSignIn(r *audit.Record) bool {
	return r.Action == "console:SignIn" || strings.HasPrefix(r.Action, "sts:")
}

// Begin returns the change for what has no S3 request, such as a sign-in at the console.
func (l *Log) Begin(r audit.Record) *audit.Change {
	r.Request, r.Via = ashlar.NewID().String(), l.Gateway
	return audit.NewChange(r)
}

// Admit returns the change for a request, or an error with which that must be rejected, without a record.
func (l *Log) Admit(r audit.Record) (*audit.Change, error) {
	p := purposeOf(&r)
	switch {
	case r.Account == "" && p == forSignIns: // its sender is not known yet
		return audit.NewChange(r), nil
	case !l.hasShare(&r, p):
		return nil, s3.E(s3.SlowDown, "This user or account has used up its share of the audit log for "+string(p)+". Send fewer of them.")
	case p != forChanges || r.Account == l.Operator || isRoot(&r): // any change can be a root's way to stop a leak
	case l.overflowing.Load():
		return nil, s3.E(s3.SlowDown, "The audit log cannot move its records to its bucket. Try again later, or tell the operator.")
	case l.targetFull.Load():
		return nil, s3.E(s3.SlowDown, "Too many audit records wait for their target. Try again later, or tell the operator.")
	}
	return audit.NewAdmittedChange(r), nil
}

// checkTargets notes whether the queue of a target is full. After an error, the last result stands.
func (l *Log) checkTargets(ctx context.Context, targets []string) {
	for _, target := range targets {
		switch full, err := l.Full(ctx, 0, notifyqueue.AuditQueue(target)); {
		case err != nil:
			return
		case full:
			l.targetFull.Store(true)
			return
		}
	}
	l.targetFull.Store(false)
}

// admitRecord charges a record that has no transaction. One whose request could not be rejected in time,
// such as a sign-in, is only counted as lost if its share is used up.
func (l *Log) admitRecord(r *audit.Record, bytes int, admitted bool) bool {
	p := purposeOf(r)
	switch {
	case r.Account == "" && r.Failed(): // admitFailure has a limit for strangers
		return true
	case r.Failed() && !admitted: // whoever has a revoked key must not use up its user's share
		p = forFailures
	}
	if !admitted && !l.hasShare(r, p) {
		l.lose(string(p)+" of "+r.Actor, 1)
		return false
	}
	l.charge(r, p, bytes)
	return true
}
