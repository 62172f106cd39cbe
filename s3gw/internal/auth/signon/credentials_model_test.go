package signon_test

// The model of docs/reference/permissions.md, "When credentials end", and of docs/tasks/sign-on.md, "When access ends".
// It knows no row, token or counter: a credential has parts, and works while all of them do.

import (
	"slices"
	"time"

	"ashlar/s3gw/sigv4"
)

// The delays that the manual states, with the settings of this test.
const (
	cacheDelay    = 2 * time.Second
	providerDelay = time.Minute     // check-every
	outageDelay   = 3 * time.Minute // revoke-within
)

// part is something that credentials depend on. An ended part never returns: activating a key or
// using a name again creates another part.
type part struct{ ended, paused bool }

// renew ends a part, and returns its successor.
func (p *part) renew() *part {
	p.ended = true
	return &part{}
}

type modelAccount struct {
	part
	name, id string
	root     *modelKey
	provider *part // its registration of the OpenID Connect provider, or nil
}

type modelUser struct {
	part
	account    *modelAccount
	name, path string
	keysMade   int
	// signIns is the part of a sign-on user's sessions.
	signIns *part
}

func (u *modelUser) arn() string { return "arn:aws:iam::" + u.account.id + ":user" + u.path + u.name }

type modelKey struct {
	account *modelAccount
	user    *modelUser // nil for a root key
	signer  sigv4.Signer
	// active lasts from the creation or activation to the deactivation or deletion.
	active  *part
	deleted bool
}

func (k *modelKey) parts() []*part {
	if k.user == nil {
		return []*part{&k.account.part, k.active}
	}
	return []*part{&k.account.part, &k.user.part, k.active}
}

type modelRole struct {
	part
	account *modelAccount
	name    string
}

// person is somebody at an identity provider. user is nil before a sign-in.
type person struct {
	ldap, removed bool
	name          string
	user          *modelUser
}

type credentialKind string

const (
	accessKey    credentialKind = "access key"
	tokenSession credentialKind = "GetSessionToken"
	roleSession  credentialKind = "role session"
	roleChain    credentialKind = "role chain"
	webSession   credentialKind = "web identity"
	signOn       credentialKind = "sign-on"
	presignedURL credentialKind = "presigned URL"
	postForm     credentialKind = "POST form"
	version2     credentialKind = "URL or form of Signature Version 2"
	cookie       credentialKind = "console cookie"
	openStream   credentialKind = "stream"
)

var credentialKinds = []credentialKind{accessKey, tokenSession, roleSession, roleChain, webSession, signOn, presignedURL, postForm, version2, cookie, openStream}

// names are the ARNs that the holder of a credential has had. The last is the present one.
type names struct{ all []string }

func (n *names) now() string { return n.all[len(n.all)-1] }

type credential struct {
	kind    credentialKind
	parts   []*part
	expires time.Time // zero: never

	// What its records must say. The access key of a sign-on in the console is not known.
	signer    sigv4.Signer
	actor     *names
	originKey string

	// root and external say that its holder cannot assume a role.
	root, external bool
	// returned says that an access key has ended before.
	returned bool
	// try uses it through a gateway, and reports whether it worked.
	try        func(g *modelGateway, source string) bool
	gateway    *modelGateway // the only one that knows a cookie
	stream     *stream
	rejections int
}

func (c *credential) ended(now time.Time) bool {
	return !c.expires.IsZero() && !now.Before(c.expires) || slices.ContainsFunc(c.parts, func(p *part) bool { return p.ended })
}

func (c *credential) works(now time.Time) bool {
	return !c.ended(now) && !slices.ContainsFunc(c.parts, func(p *part) bool { return p.paused })
}

// derive returns a credential that is signed with c, and so lasts no longer.
func (c *credential) derive(kind credentialKind, expires time.Time) *credential {
	if expires.IsZero() || !c.expires.IsZero() && c.expires.Before(expires) {
		expires = c.expires
	}
	return &credential{kind: kind, parts: c.parts, expires: expires, signer: c.signer, actor: c.actor, originKey: c.originKey}
}

// undated returns a URL or form of Signature Version 2, which cannot show that it is newer than an end of its key.
func (c *credential) undated(expires time.Time) *credential {
	cr := c.derive(version2, expires)
	cr.parts = append(slices.Clip(cr.parts), &part{ended: c.returned})
	return cr
}

// session returns one that was obtained with c. It outlasts a session, but not that one's origin.
func (c *credential) session(kind credentialKind, signer sigv4.Signer, expires time.Time) *credential {
	s := &credential{kind: kind, parts: slices.Clip(c.parts), expires: expires, signer: signer, actor: c.actor, originKey: c.originKey, root: c.root, external: c.external}
	if c.kind == accessKey {
		s.originKey = c.signer.AccessKey
	}
	return s
}
