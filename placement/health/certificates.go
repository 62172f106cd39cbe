package health

import (
	"cmp"
	"slices"
	"time"
)

// caNotice is how long before its expiry the CA should be replaced. It is long, because that needs an
// operator.
const caNotice = 365 * 24 * time.Hour

// late reports whether a certificate should have been renewed. Services do that before two
// thirds of its life are over.
func (t Term) late(now time.Time) bool {
	return !t.Until.IsZero() && !now.IsZero() && t.Until.Sub(now) < min(t.Until.Sub(t.From)/3, caNotice)
}

// certificates raises the certificates that expire soon and should have been renewed.
func (r *raiser) certificates() {
	var late []Service
	var ends time.Time // the earliest expiry among the CAs that are late
	for _, s := range r.f.Services {
		if s.Certificate.late(r.f.Now) {
			late = append(late, s)
		}
		if s.Authority.late(r.f.Now) && (ends.IsZero() || s.Authority.Until.Before(ends)) {
			ends = s.Authority.Until
		}
	}
	slices.SortFunc(late, func(a, b Service) int {
		return cmp.Or(a.Certificate.Until.Compare(b.Certificate.Until), cmp.Compare(a.String(), b.String()))
	})
	each(r, CertificateEnds, late, func(s Service) {
		// This command also renews an expired certificate, or names the commands that replace it.
		renew := "ashlar cert renew --role " + s.Role + " on " + s.Name + ", which says why it fails"
		if s.Certificate.Until.Before(r.f.Now) {
			r.add(CertificateEnds, s.String(), renew,
				"The certificate of %s expired on %s: other services reject new connections with it.", s, dateOf(s.Certificate.Until))
			return
		}
		r.add(CertificateEnds, s.String(), renew,
			"The certificate of %s could not be renewed and expires on %s.", s, dateOf(s.Certificate.Until))
	})
	if !ends.IsZero() {
		r.add(AuthorityEnds, "authority", "ashlar cert init --tls-dir /root/next --operator-dir /root/next-operator on a placement member, then as docs/tasks/security.md says",
			"The cluster's certificate authority expires on %s, and all certificates with it.", dateOf(ends))
	}
}

func dateOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }
