package api

import (
	"maps"
	"strings"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// assumeWithWebIdentity gives whoever brings a token of an identity provider temporary credentials of a
// role that trusts that provider. A token that is not valid gets the same response whatever role and
// account it was sent with.
func assumeWithWebIdentity(q *query, w *s3.Writer) error {
	if !q.failures.May(q.Address, q.now()) {
		return s3.E(s3.Throttling, "")
	}
	err := q.verifyToken(w)
	if e := s3.Classify(err); e != nil && e.Code.Status() < 500 && e.Code != s3.IDPCommunicationError {
		q.failures.Failed(q.Address, q.now())
	}
	return err
}

func (q *query) verifyToken(w *s3.Writer) error {
	a, err := q.assumption()
	if err != nil {
		return err
	}
	issuer, err := oidc.Issuer(q.get("WebIdentityToken"))
	if err != nil {
		return err
	}
	accepted, audiences := issuer, []string(nil)
	a.origin = &session.Origin{}
	if a.account != nil {
		p, err := q.directory.Provider(q.ctx, a.account, issuer)
		switch {
		case err == nil && strings.TrimSuffix(p.Url, "/") == strings.TrimSuffix(issuer, "/"): // its scheme too
			accepted, audiences = p.Url, p.Audiences
			a.origin.Provider = &session.Provider{Account: a.account.ID, URL: p.Url, CreatedNs: p.CreatedNs}
		case err == nil:
		case s3.Classify(err).Code != s3.NoSuchEntity:
			return err
		}
	}
	token, err := q.tokens.Verify(q.ctx, q.get("WebIdentityToken"), issuer, audiences)
	if err != nil {
		return err
	}
	actor := strings.TrimSuffix(issuer, "/") + "/" + token.Subject
	q.change.Amend(func(r *audit.Record) { r.Actor, r.Account = actor, a.account.ID })
	a.origin.Holder = actor
	if len(actor) > keptBytesMax {
		a.origin.Holder = issuer
	}
	var who policy.Principal
	for _, name := range providerNames(accepted) {
		arn := iam.ARN(a.account, "oidc-provider", "/", name)
		who.ARNs = append(who.ARNs, arn, name) // AWS names accounts.google.com by its host name alone
		a.values["aws:federatedprovider"] = append(a.values["aws:federatedprovider"], arn)
		for claim, values := range token.Claims {
			a.values[strings.ToLower(name)+":"+claim] = values
		}
	}
	r := q.question(iam.Unknown, "sts:AssumeRoleWithWebIdentity", a.subject)
	r.Principal = who
	if a.evaluateTrust(r) != policy.Allow {
		return s3.E(s3.AccessDenied, "Not authorized to perform sts:AssumeRoleWithWebIdentity")
	}
	a.provider, a.tokenClaims = providerARN(a.account, accepted), sessionClaims(token)
	if err := q.giveRole(w, a, int(a.role.SessionSecondsMax)); err != nil {
		return err
	}
	w.Text("SubjectFromWebIdentityToken", token.Subject)
	w.Text("Audience", token.Audience)
	w.Text("Provider", issuer)
	return nil
}

// keptBytesMax bounds a claim that a session keeps: its token goes with every request.
const keptBytesMax = 512

// sessionClaims are the claims that the policies of a role may ask for in its sessions.
func sessionClaims(t *oidc.Token) map[string][]string {
	kept := map[string][]string{"sub": {t.Subject}, "aud": t.Claims["aud"], "amr": t.Claims["amr"], "email": t.Claims["email"],
		"preferred_username": t.Claims["preferred_username"]}
	if len(kept["aud"]) > 1 {
		kept["aud"] = []string{t.Audience}
	}
	maps.DeleteFunc(kept, func(_ string, values []string) bool {
		return len(values) == 0 || len(strings.Join(values, "")) > keptBytesMax
	})
	return kept
}

// The limit on rejected tokens from one address.
const (
	failuresPerSecond = 5
	failuresBurst     = 50
)
