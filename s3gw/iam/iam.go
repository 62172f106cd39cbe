// Package iam knows who there is: accounts, which own buckets and objects, and
// the identities that act for them, with the policies that say what they may.
//
// An account has two names: its id, twelve digits or a word, which stands in
// ARNs, and its canonical id, 64 hexadecimal digits, which S3 writes where it
// says who owns something. The canonical id is what the metadata keep.
//
// Accounts that are configured (Static) have root keys only: an identity that may
// do everything in its account. They are for the bootstrap and for test clusters.
// Users, groups, roles and their keys are in the metadata: package iam/directory.
//
// The package does not know requests or buckets; the gateway combines what an
// identity may with what a bucket allows.
package iam

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/policy"
)

// Account owns buckets and objects.
type Account struct {
	ID, Canonical string
	// Name is shown beside the canonical id.
	Name, Email string
}

// RootID is the id of the account of the root key where none is configured.
const RootID = "000000000001"

// RootCanonical is that account's canonical id.
func RootCanonical() string { return CanonicalOf(RootID) }

// CanonicalOf returns the canonical id of an account that was given none.
func CanonicalOf(id string) string {
	sum := sha256.Sum256([]byte("ashlar account " + id))
	return hex.EncodeToString(sum[:])
}

// Kind is what sort of principal an identity is, in the words of aws:PrincipalType.
type Kind string

// The kinds of identities.
const (
	Anonymous Kind = "Anonymous"
	Root      Kind = "Account"
	User      Kind = "User"
	Session   Kind = "AssumedRole"
)

// Identity is who sent a request.
type Identity struct {
	Kind    Kind
	Account *Account // of Anonymous: Nobody
	// ARN names the identity, Role the role of a session.
	ARN, Role string
	// Name and ID are aws:username and aws:userid.
	Name, ID string
	// MinIOName is the name that an imported user had at MinIO. ServiceAccount says that the
	// access key is not that user's own.
	MinIOName      string
	ServiceAccount bool
	// Policies allow; Boundary, if not nil, bounds what they allow, and so does Scope:
	// the policies that a session was given, which allow together. A Scope that is not
	// nil and empty allows nothing.
	Policies []*policy.Policy
	Boundary *policy.Policy
	Scope    []*policy.Policy
	// Issued is when the credentials of a session were made, zero for permanent ones.
	Issued time.Time
	// Expires is when the credentials expire, zero if they never do.
	Expires time.Time
	// External says that the user belongs to an identity provider.
	External bool
	// FormerARNs named the user before that provider renamed it.
	FormerARNs []string
	// KeyImported tells access keys with the same id apart: the time of the import in
	// nanoseconds, 0 for a generated key.
	KeyImported int64
	// KeyDeactivations counts how often the access key was deactivated.
	KeyDeactivations uint64
	// Origin is what a session was obtained with. It is nil for other credentials, for a sign-on,
	// and for a role session of an earlier release.
	Origin *session.Origin
	// HolderID and RoleIDs are set for the session of a role: the ID of the user or root whose access
	// key began it, if one did, and the ids of the roles since then. Its own is last.
	HolderID string
	RoleIDs  []string
	// Plain says that a session is only a copy of its maker's rights, from
	// GetSessionToken or from AssumeRole without a role: it cannot administer identities.
	Plain bool
	// Provider is the ARN of the identity provider that vouched for a session.
	Provider string
	// Claims are some of what that provider's token said, by their names in lower case.
	Claims map[string][]string
}

// Nobody is the account of requests without credentials, with the canonical id
// that AWS gives it. It has no keys.
var Nobody = &Account{Canonical: "65a011a29cdf8ec533ec3d1ccaae921c"}

// Unknown is the identity of a request without credentials.
var Unknown = &Identity{Kind: Anonymous, Account: Nobody}

// RootOf returns the identity of an account's own keys.
func RootOf(a *Account) *Identity {
	return &Identity{Kind: Root, Account: a, ARN: "arn:aws:iam::" + a.ID + ":root", ID: a.ID}
}

// IsFullRoot reports whether the identity is an account's root, and no session policy limits it.
func (id *Identity) IsFullRoot() bool { return id.Kind == Root && id.Scope == nil }

// Principal is the identity as policies see it.
func (id *Identity) Principal() policy.Principal {
	if id.Kind == Anonymous {
		return policy.Principal{Anonymous: true}
	}
	p := policy.Principal{Root: id.Kind == Root, Account: id.Account.ID, Canonical: id.Account.Canonical, ARNs: []string{id.ARN}, FormerARNs: id.FormerARNs}
	if id.Role != "" {
		p.ARNs = append(p.ARNs, id.Role)
	}
	return p
}

// Value returns the values of a condition key, given in lower case, that is about the
// identity; nil for every other one.
func (id *Identity) Value(key string) []string {
	v := ""
	switch key {
	case "aws:principaltype":
		v = string(id.Kind)
	case "aws:principalarn":
		if v = id.ARN; id.Role != "" {
			v = id.Role
		}
	case "aws:principalaccount":
		v = id.Account.ID
	case "aws:username":
		v = id.Name
	case "ldap:username", "jwt:preferred_username": // MinIO's names
		if id.External {
			v = id.Name
		}
	case policy.MinIOUser:
		v = cmp.Or(id.MinIOName, id.Name)
	case policy.MinIOKind:
		if v = string(id.Kind); id.ServiceAccount || id.Plain && id.Kind == User {
			v = string(Session)
		}
	case "aws:userid":
		if v = id.ID; id.Kind == Anonymous {
			v = policy.AnonymousID
		}
	case "aws:tokenissuetime":
		if !id.Issued.IsZero() {
			v = id.Issued.UTC().Format(time.RFC3339)
		}
	case "aws:multifactorauthpresent":
		if !id.Issued.IsZero() { // nobody has a second factor; with permanent keys AWS does not say so
			v = "false"
		}
	case "aws:federatedprovider":
		v = id.Provider
		if bare := strings.TrimSuffix(v, "/"); bare != v { // earlier versions named it so
			return []string{v, bare}
		}
	}
	if v == "" {
		return id.claim(key)
	}
	return []string{v}
}

// claim answers for PROVIDER:claim, with or without a slash at the end of the provider, and
// for jwt:claim, as MinIO writes it.
func (id *Identity) claim(key string) []string {
	if name, ok := strings.CutPrefix(key, "jwt:"); ok && id.Claims[name] != nil {
		return id.Claims[name]
	}
	at := strings.LastIndexByte(key, ':')
	_, provider, ok := strings.Cut(strings.ToLower(id.Provider), ":oidc-provider/")
	if !ok || at < 0 || strings.TrimSuffix(key[:at], "/") != strings.TrimSuffix(provider, "/") {
		return nil
	}
	return id.Claims[key[at+1:]]
}

// Judge says what the identity's own policies say: Deny, Allow or None. The root
// of an account is allowed everything, nobody nothing. What a boundary or a
// session's policies do not allow is not allowed, and what any denies is denied.
func (id *Identity) Judge(r *policy.Request) policy.Decision {
	if id.Kind == Anonymous {
		return policy.None
	}
	if len(r.Hops) > 0 { // one policy may allow the proxy, and another its client
		return r.Strictest(id.Judge)
	}
	own := evaluate(id.Policies, granting(r))
	if id.Kind == Root {
		own = max(own, policy.Allow)
	}
	switch bound := id.bound(r); {
	case own == policy.Deny, bound == policy.Deny:
		return policy.Deny
	case own == policy.Allow && bound == policy.Allow:
		return policy.Allow
	}
	return policy.None
}

// granting returns the request for the policies that grant permissions. No wildcard grants control
// of other accounts or of the audit log, so that an upgrade does not widen existing policies.
func granting(r *policy.Request) *policy.Request {
	if r.Action != "ashlar:ManageAccounts" && r.Action != "ashlar:ManageAuditLog" {
		return r
	}
	literal := *r
	literal.Literal = true
	return &literal
}

// Admits reports whether the identity may have what somebody else's policy gives it:
// a session is bounded there too. The boundary of a user is no bound for that, as on AWS.
func (id *Identity) Admits(r *policy.Request) bool {
	if id.Kind == User && id.Scope == nil {
		return true
	}
	return id.bound(r) == policy.Allow
}

// bound says what boundary and scope leave of a right: Allow where there are none.
func (id *Identity) bound(r *policy.Request) policy.Decision {
	boundary, scope := policy.Allow, policy.Allow
	if id.Boundary != nil {
		boundary = id.Boundary.Evaluate(r)
	}
	if id.Scope != nil {
		scope = evaluate(id.Scope, r)
	}
	if boundary == policy.Deny || scope == policy.Deny {
		return policy.Deny
	}
	return min(boundary, scope)
}

// evaluate returns the strongest judgement of several documents.
func evaluate(list []*policy.Policy, r *policy.Request) policy.Decision {
	best := policy.None
	for _, p := range list {
		best = max(best, p.Evaluate(r))
	}
	return best
}

// ARN names something of an account: a user, group, role or policy, whose path begins
// and ends with a slash.
func ARN(a *Account, sort, path, name string) string {
	return "arn:aws:iam::" + a.ID + ":" + sort + path + name
}
