package api

import (
	"regexp"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

var stsActions = []action{
	{name: "GetCallerIdentity", sts: true, free: true, serve: getCallerIdentity},
	{name: "GetSessionToken", sts: true, free: true, params: "DurationSeconds", serve: getSessionToken},
	{name: "AssumeRole", sts: true, free: true, params: "RoleArn! RoleSessionName! DurationSeconds ExternalId Policy PolicyArns.member.#.arn", serve: assumeRole},
	{name: "AssumeRoleWithWebIdentity", sts: true, free: true, anonymous: true,
		params: "RoleArn! RoleSessionName! WebIdentityToken! DurationSeconds Policy PolicyArns.member.#.arn", serve: assumeWithWebIdentity},
	{name: LDAPAction, sts: true, free: true, anonymous: true, params: "LDAPUsername LDAPPassword DurationSeconds Policy", serve: assumeWithLDAP},
}

// Lengths of sessions, in seconds.
const (
	ownSessionDefault = 43200
	ownSessionMax     = 129600
	// chainedSessionMax bounds a role that a session of a role assumes.
	chainedSessionMax = 3600
)

// getCallerIdentity says to anybody who has credentials for whom they act.
func getCallerIdentity(q *query, w *s3.Writer) error {
	w.Text("Arn", q.Sender.ARN)
	w.Text("UserId", q.Sender.ID)
	w.Text("Account", q.account.ID)
	return nil
}

// getSessionToken gives a user, or the root, temporary credentials with its permissions.
func getSessionToken(q *query, w *s3.Writer) error {
	sort, longest := session.OfUser, ownSessionMax
	switch {
	case q.Sender.Kind == iam.Root:
		sort, longest = session.OfRoot, directory.SessionSecondsDefault
	case q.Sender.Kind == iam.User && q.Sender.Issued.IsZero():
	default:
		return s3.E(s3.AccessDenied, "Cannot call GetSessionToken with session credentials")
	}
	seconds, err := q.number("DurationSeconds", min(ownSessionDefault, longest), directory.SessionSecondsMin, ownSessionMax)
	if err != nil {
		return err
	}
	origin, err := q.directory.OriginOf(q.ctx, q.Sender, q.AccessKey)
	if err != nil {
		return err
	}
	return q.mint(w, session.Claims{Sort: sort, Account: q.account.Canonical, Parent: q.AccessKey, ParentImported: q.Sender.KeyImported, Origin: origin}, min(seconds, longest))
}

// mint creates credentials that are valid from now on, and writes them.
func (q *query) mint(w *s3.Writer, claims session.Claims, seconds int) error {
	now := q.now()
	claims.Issued, claims.Expires = now.Unix(), now.Unix()+int64(seconds)
	if !claims.Origin.Known() { // nothing could end such a chain, so it must not renew itself
		claims.Expires = min(claims.Expires, q.Sender.Expires.Unix())
	}
	cred, err := q.directory.Mint(q.ctx, claims)
	if err != nil {
		return err
	}
	q.change.Note("AccessKeyId", cred.AccessKey)
	writeCredentials(w, cred, claims.Expires)
	return nil
}

func writeCredentials(w *s3.Writer, cred session.Credentials, expiresS int64) {
	w.Open("Credentials")
	w.Raw("AccessKeyId", cred.AccessKey)
	w.Raw("SecretAccessKey", cred.SecretKey)
	w.Raw("SessionToken", cred.Token)
	w.Raw("Expiration", queryTime(expiresS*int64(time.Second)))
	w.Close("Credentials")
}

// assumption is a request to assume a role.
type assumption struct {
	subject // the ARN of the role, and what trust policies may ask for
	session string
	account *iam.Account
	role    *directory.Principal // nil if there is none
	// provider is the ARN of the identity provider that vouches for the caller, and tokenClaims are the
	// claims of its token. Both are empty for a caller with credentials.
	provider    string
	tokenClaims map[string][]string
	origin      *session.Origin
}

// evaluateTrust evaluates the role's trust policy. A role that does not exist trusts nobody.
func (a *assumption) evaluateTrust(r *policy.Request) policy.Decision {
	if a.role == nil {
		return policy.None
	}
	trust, err := policy.Parse([]byte(a.role.Trust), policy.Trust, "")
	if err != nil {
		return policy.None
	}
	return trust.Evaluate(r)
}

// assumeRole gives a user or session temporary credentials of a role that trusts it.
func assumeRole(q *query, w *s3.Writer) error {
	if q.Roleless {
		// SDKs insist on an ARN, so MinIO's clients send any. One of a real account means a real role.
		if ofRole, err := q.directory.NamesAccount(q.ctx, q.get("RoleArn")); err != nil {
			return err
		} else if !ofRole {
			return assumeSelf(q, w)
		}
	}
	if q.Sender.Kind == iam.Root {
		return s3.E(s3.AccessDenied, "Roles may not be assumed by root accounts.")
	}
	if q.Sender.External {
		return s3.E(s3.AccessDenied, "A user of an identity provider cannot assume a role. Give the user's group the role's policies.")
	}
	a, err := q.assumption()
	if err != nil {
		return err
	}
	if v, ok := q.values["ExternalId"]; ok {
		a.values["sts:externalid"] = []string{v}
	}
	r := q.question(q.Sender, "sts:AssumeRole", a.subject)
	said, own := a.evaluateTrust(r), q.Sender.Judge(r)
	switch {
	case said == policy.Deny, said == policy.None, own == policy.Deny, !q.Sender.Admits(r),
		own != policy.Allow && !(said == policy.Allow && a.account.Canonical == q.account.Canonical): // the role's own account trusts its user by name
		return notAuthorized(q.Sender, "sts:AssumeRole", a.arn)
	}
	if a.origin, err = q.directory.OriginOf(q.ctx, q.Sender, q.AccessKey); err != nil {
		return err
	}
	longest := int(a.role.SessionSecondsMax)
	if q.Sender.Kind == iam.Session {
		longest = min(longest, chainedSessionMax)
	}
	return q.giveRole(w, a, longest)
}

// assumption reads what is asked for.
func (q *query) assumption() (*assumption, error) {
	name := q.get("RoleSessionName")
	if !sessionName.MatchString(name) {
		return nil, s3.E(s3.ValidationError, "RoleSessionName must be 2 to 64 characters: letters, digits and +=,.@_-")
	}
	account, role, err := q.directory.RoleOf(q.ctx, q.get("RoleArn"))
	if err != nil {
		return nil, err
	}
	a := &assumption{session: name, account: account, role: role}
	a.arn, a.values = q.get("RoleArn"), map[string][]string{"sts:rolesessionname": {name}}
	if account != nil {
		a.values["aws:resourceaccount"] = []string{account.ID}
	}
	return a, nil
}

var sessionName = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)

// giveRole creates the session of a role, after its trust policy has allowed that.
func (q *query) giveRole(w *s3.Writer, a *assumption, longest int) error {
	seconds, err := q.number("DurationSeconds", min(directory.SessionSecondsDefault, longest), directory.SessionSecondsMin, directory.SessionSecondsMax)
	if err != nil {
		return err
	}
	if seconds > longest {
		return s3.E(s3.ValidationError, "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.")
	}
	claims := session.Claims{Sort: session.OfRole, Account: a.account.Canonical, Name: a.role.Name, ID: a.role.Id, Session: a.session, Provider: a.provider, TokenClaims: a.tokenClaims, Origin: a.origin}
	arns := q.list("PolicyArns.member.", ".arn")
	if err := q.directory.Scope(q.ctx, a.account, &claims, q.get("Policy"), arns); err != nil {
		return err
	}
	if err := q.mint(w, claims, seconds); err != nil {
		return err
	}
	w.Open("AssumedRoleUser")
	w.Text("Arn", directory.SessionARN(a.account, a.role.Name, a.session))
	w.Text("AssumedRoleId", a.role.Id+":"+a.session)
	w.Close("AssumedRoleUser")
	return nil
}
