package api

import (
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/s3"
)

// LDAPAction is MinIO's action that gives temporary credentials for a user name and password.
const LDAPAction = "AssumeRoleWithLDAPIdentity"

const (
	// ldapSecondsMax is the most that MinIO accepts. A session never lasts longer than an access key.
	ldapSecondsMax = 365 * 24 * 3600
	// What each address may try of wrong passwords.
	passwordsPerSecond, passwordsBurst = 0.2, 20
)

// UseSignOn enables LDAPAction. It must be called before Answer.
func (s *Server) UseSignOn(service *signon.Service) { s.signOn = service }

func assumeWithLDAP(q *query, w *s3.Writer) error {
	q.change.Amend(func(r *audit.Record) { delete(r.Details, "LDAPUsername") }) // it may be a misplaced password
	if !q.Confidential {
		return s3.E(s3.AccessDenied, LDAPAction+" needs HTTPS, because the request contains a password. Use the https:// address. "+
			"A proxy that terminates TLS must be in trusted-proxies, and send X-Forwarded-Proto.")
	}
	if !q.passwords.May(q.Address, q.now()) {
		return s3.E(s3.Throttling, "")
	}
	seconds, err := q.number("DurationSeconds", directory.SessionSecondsDefault, directory.SessionSecondsMin, ldapSecondsMax)
	if err != nil {
		return err
	}
	terms := signon.Terms{Lifetime: time.Duration(seconds) * time.Second, Policy: q.get("Policy")}
	got, err := q.signOn.Audited(q.change).Password(q.ctx, q.get("LDAPUsername"), q.get("LDAPPassword"), terms)
	q.change.Amend(func(r *audit.Record) { r.Resource = got.User })
	if err != nil {
		if s3.Classify(err).Code == s3.AccessDenied {
			q.passwords.Failed(q.Address, q.now())
		}
		return err
	}
	writeCredentials(w, got.Credentials, got.Expires.Unix())
	return nil
}

func (q *query) writeSignOn(w *s3.Writer, e *directory.External) {
	w.Open("SignOn")
	w.Text("Provider", e.Provider)
	w.Raw("Status", e.Status(q.now()))
	w.Raw("ConfirmedDate", queryTime(e.AskedNs))
	if e.LacksRefreshToken(q.now()) {
		w.Raw("NoRefreshToken", "true")
	}
	w.Open("Groups")
	for _, group := range e.Groups {
		w.Text("member", group)
	}
	w.Close("Groups")
	w.Close("SignOn")
}
