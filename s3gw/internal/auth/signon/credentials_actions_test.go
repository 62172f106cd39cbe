package signon_test

// What TestCredentialsFollowTheModel does at random. Each action changes the cluster and the model
// alike, or reports false if there is nothing to do it to.

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

type modelAction struct {
	name   string
	weight int
	do     func(*campaign) bool
}

var creations = []modelAction{
	{"create an account", 2, (*campaign).createAccount},
	{"create a user", 3, (*campaign).createUser},
	{"create a key", 4, (*campaign).createKey},
	{"import a key", 3, (*campaign).importKey},
	{"create a role", 3, (*campaign).createRole},
	{"register the provider", 2, (*campaign).registerProvider},
	{"sign on", 3, (*campaign).signOn},
	{"get a session token", 3, (*campaign).getSessionToken},
	{"assume a role", 6, (*campaign).assumeRole},
	{"assume a role with a web identity", 2, (*campaign).assumeWithToken},
	{"presign a URL", 3, (*campaign).presign},
	{"sign a form", 2, (*campaign).signForm},
	{"sign in to the console", 3, (*campaign).signIn},
	{"follow a feed", 2, (*campaign).openFeed},
}

var withdrawals = []modelAction{
	{"deactivate a key", 4, (*campaign).deactivateKey},
	{"activate a key", 6, (*campaign).activateKey},
	{"deactivate and activate a key", 2, (*campaign).interruptKey},
	{"delete a key", 3, (*campaign).deleteSomeKey},
	{"rename a user", 3, (*campaign).renameUser},
	{"delete a user", 2, (*campaign).deleteUser},
	{"delete a role", 2, (*campaign).deleteRole},
	{"delete the provider", 1, (*campaign).deleteProvider},
	{"suspend an account", 2, (*campaign).suspend},
	{"resume an account", 6, (*campaign).resume},
	{"rotate a root key", 1, (*campaign).rotateRootKey},
	{"delete an account", 1, (*campaign).deleteAccount},
	{"remove or readmit a person", 3, (*campaign).removeOrReadmit},
	{"rename a person", 2, (*campaign).renamePerson},
	{"begin an outage", 1, (*campaign).beginOutage},
	{"end the outage", 6, (*campaign).endOutage},
	{"wait for sessions to expire", 1, (*campaign).idle},
}

const administratorAccess = "arn:aws:iam::aws:policy/AdministratorAccess"

// pick returns a random element that fits, or nil.
func pick[T any](c *campaign, list []*T, fits func(*T) bool) *T {
	list = slices.DeleteFunc(slices.Clone(list), func(v *T) bool { return !fits(v) })
	if len(list) == 0 {
		return nil
	}
	return list[c.rng.IntN(len(list))]
}

// oneOf draws from few names, so that they are used again.
func (c *campaign) oneOf(names ...string) string { return names[c.rng.IntN(len(names))] }

func usable(a *modelAccount) bool { return !a.ended && !a.paused }

func (c *campaign) someUser(fits func(*modelUser) bool) *modelUser {
	return pick(c, c.users, func(u *modelUser) bool { return !u.ended && usable(u.account) && fits(u) })
}

func (c *campaign) someKey(active bool) *modelKey {
	return pick(c, c.keys, func(k *modelKey) bool {
		return k.user != nil && !k.deleted && usable(k.account) && k.active.ended != active
	})
}

func (c *campaign) keysOf(u *modelUser) []*modelKey {
	return slices.DeleteFunc(slices.Clone(c.keys), func(k *modelKey) bool { return k.user != u || k.deleted })
}

func (c *campaign) working(kinds ...credentialKind) *credential {
	return pick(c, c.credentials, func(cr *credential) bool { return slices.Contains(kinds, cr.kind) && cr.works(c.now()) })
}

func (c *campaign) someSigner() *credential {
	return c.working(accessKey, tokenSession, roleSession, roleChain, webSession, signOn)
}

// lifetime returns some seconds, and when they are over.
func (c *campaign) lifetime() (seconds int, expires time.Time) {
	seconds = []int{900, 3600}[c.rng.IntN(2)]
	return seconds, time.Unix(c.now().Unix()+int64(seconds), 0)
}

func (c *campaign) iam(a *modelAccount, action string, pairs ...string) string {
	return c.succeeded(c.via.query(a.root.signer, "iam", action, pairs...))
}

func (c *campaign) manage(action, name string) (info account.Info) {
	doc := c.asOperator(http.MethodPost, "/?"+account.Subresource+"="+action+"&account="+name, "")
	if err := json.Unmarshal([]byte(doc), &info); err != nil {
		c.t.Fatal(err, doc)
	}
	return info
}

// addSigner adds a credential that signs each request in its header.
func (c *campaign) addSigner(cr *credential) {
	cr.try = func(g *modelGateway, source string) bool {
		return c.accepted(serve(g.s3, g.signed(cr.signer, source, http.MethodGet, sharedBucket, "")))
	}
	c.add(cr)
}

// addKey makes k the credential of its id. What was made from that id before stays as it is.
func (c *campaign) addKey(k *modelKey) {
	id := k.signer.AccessKey
	if !slices.Contains(c.keys, k) {
		c.keys = append(c.keys, k)
	}
	returned := c.holders[id] != nil
	if !returned {
		c.holders[id] = &names{}
	}
	holder := "arn:aws:iam::" + k.account.id + ":root"
	if k.user != nil {
		holder = k.user.arn()
	}
	c.holders[id].all = append(c.holders[id].all, holder)
	k.active = &part{}
	c.credentials = slices.DeleteFunc(c.credentials, func(cr *credential) bool { return cr.kind == accessKey && cr.signer.AccessKey == id })
	c.addSigner(&credential{kind: accessKey, parts: k.parts(), signer: k.signer, actor: c.holders[id], root: k.user == nil, external: k.user != nil && k.user.signIns != nil, returned: returned})
}

func (c *campaign) addRootKey(a *modelAccount, id, secret string) {
	a.root = &modelKey{account: a, signer: sigv4.Signer{AccessKey: id, Secret: secret, Region: modelRegion}}
	c.addKey(a.root)
}

func (c *campaign) createAccount() bool {
	name := c.oneOf("lab", "art")
	if slices.ContainsFunc(c.accounts, func(a *modelAccount) bool { return a.name == name && !a.ended }) {
		return false
	}
	info := c.manage(account.Create, name)
	a := &modelAccount{name: name, id: info.ID}
	c.accounts = append(c.accounts, a)
	c.addRootKey(a, info.AccessKey, info.SecretKey)
	return true
}

func (c *campaign) freeUserName(a *modelAccount) (name string, free bool) {
	name = c.oneOf("kim", "lee", "max")
	return name, !slices.ContainsFunc(c.users, func(u *modelUser) bool { return u.account == a && u.name == name && !u.ended })
}

func (c *campaign) createUser() bool {
	a := pick(c, c.accounts, usable)
	name, free := c.freeUserName(a)
	if free {
		c.iam(a, "CreateUser", "UserName", name)
		c.iam(a, "AttachUserPolicy", "UserName", name, "PolicyArn", administratorAccess)
		c.users = append(c.users, &modelUser{account: a, name: name, path: "/"})
	}
	return free
}

// mayGetKey stays within a user's two keys, and the ten deleted ones that records name.
func (c *campaign) mayGetKey(u *modelUser) bool { return len(c.keysOf(u)) < 2 && u.keysMade < 10 }

func (c *campaign) createKey() bool {
	u := c.someUser(c.mayGetKey)
	if u != nil {
		u.keysMade++
		c.addKey(&modelKey{account: u.account, user: u, signer: signerIn(c.iam(u.account, "CreateAccessKey", "UserName", u.name))})
	}
	return u != nil
}

// importKey brings back deleted keys with their secrets, for any user.
func (c *campaign) importKey() bool {
	id := c.oneOf("APP1", "APP2")
	u := c.someUser(func(u *modelUser) bool { return u.signIns == nil && c.mayGetKey(u) })
	if u == nil || slices.ContainsFunc(c.keys, func(k *modelKey) bool { return k.signer.AccessKey == id && !k.deleted }) {
		return false
	}
	u.keysMade++
	signer := sigv4.Signer{AccessKey: id, Secret: "the secret of " + id, Region: modelRegion}
	c.iam(u.account, "ImportAccessKey", "UserName", u.name, "AccessKeyId", id, "SecretAccessKey", signer.Secret)
	c.addKey(&modelKey{account: u.account, user: u, signer: signer})
	return true
}

func (c *campaign) providerARN(a *modelAccount) string {
	return "arn:aws:iam::" + a.id + ":oidc-provider/" + must(url.Parse(c.issuer)).Host
}

func (c *campaign) createRole() bool {
	a, name := pick(c, c.accounts, usable), c.oneOf("reader", "writer")
	if slices.ContainsFunc(c.roles, func(r *modelRole) bool { return r.account == a && r.name == name && !r.ended }) {
		return false
	}
	c.iam(a, "CreateRole", "RoleName", name, "AssumeRolePolicyDocument", `{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"},
		{"Effect":"Allow","Principal":{"Federated":"`+c.providerARN(a)+`"},"Action":"sts:AssumeRoleWithWebIdentity"}]}`)
	c.iam(a, "AttachRolePolicy", "RoleName", name, "PolicyArn", administratorAccess)
	c.roles = append(c.roles, &modelRole{account: a, name: name})
	return true
}

func (c *campaign) registerProvider() bool {
	a := pick(c, c.accounts, func(a *modelAccount) bool { return usable(a) && a.provider == nil })
	if a != nil {
		c.iam(a, "CreateOpenIDConnectProvider", "Url", c.issuer, "ClientIDList.member.1", "sts")
		a.provider = &part{}
	}
	return a != nil
}

// signedOn returns the credential of a person who has just signed in.
func (c *campaign) signedOn(p *person, kind credentialKind, lifetime time.Duration) *credential {
	if p.user == nil || p.user.ended {
		p.user = &modelUser{account: c.accounts[0], name: p.name, path: "/sign-on/", signIns: &part{}}
		c.users = append(c.users, p.user)
	}
	return &credential{kind: kind, parts: []*part{&p.user.part, p.user.signIns}, expires: time.Unix(c.now().Add(lifetime).Unix(), 0), actor: &names{[]string{p.user.arn()}}}
}

func (c *campaign) presentPerson() *person {
	return pick(c, c.people, func(p *person) bool { return !p.removed && !c.outage })
}

func (c *campaign) signOn() bool {
	p := c.presentPerson()
	if p == nil {
		return false
	}
	ctx, service, terms := c.t.Context(), c.via.service, signon.Terms{Lifetime: 24 * time.Hour}
	var got signon.Session
	if p.ldap {
		got = must(service.Password(ctx, p.name, password, terms))
	} else {
		query := must(url.Parse(must(service.Start(ctx, "cookie")))).Query()
		c.with(func() { c.authorization = query })
		got = must(service.Finish(ctx, "cookie", url.Values{"code": {"c"}, "state": query["state"]}, terms))
	}
	cr := c.signedOn(p, signOn, terms.Lifetime)
	cr.signer = sigv4.Signer{AccessKey: got.AccessKey, Secret: got.SecretKey, Token: got.Token, Region: modelRegion}
	c.addSigner(cr)
	return true
}

func (c *campaign) getSessionToken() bool {
	from := c.working(accessKey)
	seconds, expires := c.lifetime()
	doc := c.succeeded(c.via.query(from.signer, "sts", "GetSessionToken", "DurationSeconds", fmt.Sprint(seconds)))
	c.addSigner(from.session(tokenSession, signerIn(doc), expires))
	return true
}

// takeRole adds the session of a role that from obtains with an action of STS.
func (c *campaign) takeRole(from *credential, r *modelRole, kind credentialKind, action string, pairs ...string) {
	seconds, expires := c.lifetime()
	name := fmt.Sprint("s", c.rng.Uint32())
	pairs = append(pairs, "RoleArn", "arn:aws:iam::"+r.account.id+":role/"+r.name, "RoleSessionName", name, "DurationSeconds", fmt.Sprint(seconds))
	s := from.session(kind, signerIn(c.succeeded(c.via.query(from.signer, "sts", action, pairs...))), expires)
	s.parts = append(s.parts, &r.part, &r.account.part)
	s.actor = &names{[]string{"arn:aws:sts::" + r.account.id + ":assumed-role/" + r.name + "/" + name}}
	c.addSigner(s)
}

func (c *campaign) assumeRole() bool {
	r := pick(c, c.roles, func(r *modelRole) bool { return !r.ended && usable(r.account) })
	from := c.working(accessKey, tokenSession, roleSession, roleChain, webSession)
	if r == nil || from.root || from.external {
		return false
	}
	kind := roleChain
	if from.kind == accessKey || from.kind == tokenSession {
		kind = roleSession
	}
	c.takeRole(from, r, kind, "AssumeRole")
	return true
}

func (c *campaign) assumeWithToken() bool {
	r := pick(c, c.roles, func(r *modelRole) bool { return !r.ended && usable(r.account) && r.account.provider != nil })
	if r == nil || c.outage {
		return false
	}
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: c.key}, nil))
	token := must(jwt.Signed(signer).Claims(object{"iss": c.issuer, "sub": "job", "aud": "sts", "exp": c.now().Unix() + 60}).Serialize())
	c.takeRole(&credential{parts: []*part{r.account.provider}}, r, webSession, "AssumeRoleWithWebIdentity", "WebIdentityToken", token)
	return true
}

func (c *campaign) addURL(cr *credential, target string) {
	cr.try = func(g *modelGateway, source string) bool {
		return c.accepted(serve(g.s3, requestFrom(source, http.MethodGet, target, "")))
	}
	c.add(cr)
}

func (c *campaign) addURL4(from *credential, seconds int) {
	target := from.signer.Presign(url.URL{Scheme: "http", Host: modelHost, Path: sharedBucket}, s3.Query{}, c.now(), time.Duration(seconds)*time.Second)
	c.addURL(from.derive(presignedURL, time.Unix(c.now().Unix()+int64(seconds), 0)), target)
}

func (c *campaign) presign() bool {
	seconds, expires := c.lifetime()
	from := c.someSigner()
	c.addURL4(from, seconds)
	c.addURL(from.undated(expires), presigned2(from.signer, expires))
	return true
}

func (c *campaign) addForm(cr *credential, body, contentType string) {
	cr.try = func(g *modelGateway, source string) bool {
		r := requestFrom(source, http.MethodPost, sharedBucket, body)
		r.Header.Set("Content-Type", contentType)
		return c.accepted(serve(g.s3, r))
	}
	c.add(cr)
}

func (c *campaign) signForm() bool {
	_, expires := c.lifetime()
	from := c.someSigner()
	body, contentType := signedForm(from.signer, c.now(), expires)
	c.addForm(from.derive(postForm, expires), body, contentType)
	body, contentType = signedForm2(from.signer, expires)
	c.addForm(from.undated(expires), body, contentType)
	return true
}

func (c *campaign) signIn() bool {
	const lifetime = 12 * time.Hour
	cr := c.working(accessKey).derive(cookie, c.now().Add(lifetime))
	r := formFrom(adminSource, "/sign-in", url.Values{"key": {cr.signer.AccessKey}, "secret": {cr.signer.Secret}})
	if p := c.presentPerson(); p != nil && p.ldap {
		cr, r = c.signedOn(p, cookie, lifetime), formFrom(adminSource, "/sign-in/ldap", url.Values{"username": {p.name}, "password": {password}})
	}
	w := serve(c.via.console, r)
	if w.Code != http.StatusSeeOther {
		c.t.Fatalf("sign-in: %d %s", w.Code, w.Body)
	}
	cookies := w.Result().Cookies()
	cr.gateway, cr.try = c.via, func(g *modelGateway, source string) bool {
		r := requestFrom(source, http.MethodGet, "/files?bucket=shared", "")
		for _, one := range cookies {
			r.AddCookie(one)
		}
		w := serve(g.console, r)
		if w.Code != http.StatusSeeOther {
			c.succeeded(w)
		}
		return w.Code == http.StatusOK
	}
	c.add(cr)
	return true
}

func (c *campaign) openFeed() bool {
	cr := c.someSigner().derive(openStream, time.Time{})
	source := c.newSource()
	cr.stream = c.via.follow(c.t.Context(), cr.signer, source)
	if status := <-cr.stream.status; status != http.StatusOK {
		cr.stream.close()
		c.t.Fatalf("feed: %d %s", status, cr.stream.Body)
	}
	c.uses[source] = use{credential: cr, gateway: c.via, worked: true, actors: []string{cr.actor.now()}}
	c.add(cr)
	return true
}

// setKey presigns a URL just before and just after an activation.
func (c *campaign) setKey(k *modelKey, status string) {
	presign := func() {
		c.addURL4(&credential{parts: k.parts(), signer: k.signer, actor: c.holders[k.signer.AccessKey]}, 900)
	}
	if status == "Active" {
		presign()
	}
	c.iam(k.account, "UpdateAccessKey", "UserName", k.user.name, "AccessKeyId", k.signer.AccessKey, "Status", status)
	k.active.ended = true
	if status == "Active" {
		c.addKey(k)
		presign()
	}
}

func (c *campaign) deactivateKey() bool {
	k := c.someKey(true)
	if k != nil {
		c.setKey(k, "Inactive")
	}
	return k != nil
}

func (c *campaign) activateKey() bool {
	k := c.someKey(false)
	if k != nil {
		c.setKey(k, "Active")
	}
	return k != nil
}

// interruptKey is over before the other gateway's cache is.
func (c *campaign) interruptKey() bool {
	k := c.someKey(true)
	if k != nil {
		c.setKey(k, "Inactive")
		c.setKey(k, "Active")
	}
	return k != nil
}

func (c *campaign) deleteKey(k *modelKey) {
	c.iam(k.account, "DeleteAccessKey", "UserName", k.user.name, "AccessKeyId", k.signer.AccessKey)
	k.deleted, k.active.ended = true, true
}

func (c *campaign) deleteSomeKey() bool {
	k := c.someKey(c.rng.IntN(4) > 0)
	if k != nil {
		c.deleteKey(k)
	}
	return k != nil
}

func (c *campaign) renamed(u *modelUser, name string) {
	u.name = name
	for _, k := range c.keysOf(u) {
		holder := c.holders[k.signer.AccessKey]
		holder.all = append(holder.all, u.arn())
	}
}

func (c *campaign) renameUser() bool {
	u := c.someUser(func(u *modelUser) bool { return u.signIns == nil })
	if u == nil {
		return false
	}
	name, free := c.freeUserName(u.account)
	if free {
		c.iam(u.account, "UpdateUser", "UserName", u.name, "NewUserName", name)
		c.renamed(u, name)
	}
	return free
}

func (c *campaign) deleteUser() bool {
	u := c.someUser(func(*modelUser) bool { return true })
	if u == nil {
		return false
	}
	for _, k := range c.keysOf(u) {
		c.deleteKey(k)
	}
	if !slices.ContainsFunc(c.people, func(p *person) bool { return p.user == u && p.removed }) { // a removal has detached it
		c.iam(u.account, "DetachUserPolicy", "UserName", u.name, "PolicyArn", administratorAccess)
	}
	c.iam(u.account, "DeleteUser", "UserName", u.name)
	u.ended = true
	return true
}

func (c *campaign) deleteRole() bool {
	r := pick(c, c.roles, func(r *modelRole) bool { return !r.ended && usable(r.account) })
	if r != nil {
		c.iam(r.account, "DetachRolePolicy", "RoleName", r.name, "PolicyArn", administratorAccess)
		c.iam(r.account, "DeleteRole", "RoleName", r.name)
		r.ended = true
	}
	return r != nil
}

func (c *campaign) deleteProvider() bool {
	a := pick(c, c.accounts, func(a *modelAccount) bool { return usable(a) && a.provider != nil })
	if a != nil {
		c.iam(a, "DeleteOpenIDConnectProvider", "OpenIDConnectProviderArn", c.providerARN(a))
		a.provider.ended, a.provider = true, nil
	}
	return a != nil
}

// someTenant never returns the operator's account.
func (c *campaign) someTenant(fits func(*modelAccount) bool) *modelAccount {
	return pick(c, c.accounts[1:], func(a *modelAccount) bool { return !a.ended && fits(a) })
}

func (c *campaign) suspend() bool {
	a := c.someTenant(usable)
	if a != nil {
		c.manage(account.Suspend, a.name)
		a.paused = true
	}
	return a != nil
}

func (c *campaign) resume() bool {
	a := c.someTenant(func(a *modelAccount) bool { return a.paused })
	if a != nil {
		c.manage(account.Resume, a.name)
		a.paused = false
	}
	return a != nil
}

func (c *campaign) rotateRootKey() bool {
	a := c.someTenant(func(*modelAccount) bool { return true })
	if a != nil {
		info := c.manage(account.RotateKey, a.name)
		a.root.active.ended = true
		c.addRootKey(a, info.AccessKey, info.SecretKey)
	}
	return a != nil
}

func (c *campaign) deleteAccount() bool {
	a := c.someTenant(func(*modelAccount) bool { return true })
	if a == nil {
		return false
	}
	c.manage(account.Delete, a.name)
	a.ended = true
	for _, k := range c.keys {
		k.deleted = k.deleted || k.account == a
	}
	return true
}

// publish makes the providers say what the model says of the people, and waits for the next check.
func (c *campaign) publish() {
	c.with(func() {
		c.down = c.outage
		for _, p := range c.people {
			group := "staff"
			if p.removed {
				group = "alumni"
			}
			if p.ldap {
				c.bob["uid"], c.bob["memberOf"] = []string{p.name}, []string{"cn=" + group + ",dc=test"}
			} else {
				c.claims["preferred_username"], c.claims["groups"] = p.name, []string{group}
			}
		}
	})
	c.pass(providerDelay)
	for _, p := range c.people {
		if p.user != nil {
			p.user.paused = p.removed || c.outage
		}
	}
}

func (c *campaign) removeOrReadmit() bool {
	p := pick(c, c.people, func(*person) bool { return !c.outage })
	if p == nil {
		return false
	}
	p.removed = !p.removed
	if p.removed && p.user != nil {
		p.user.signIns = p.user.signIns.renew()
		for _, k := range c.keysOf(p.user) {
			k.active.ended = true
		}
	}
	c.publish()
	return true
}

func (c *campaign) renamePerson() bool {
	p := c.presentPerson()
	if p == nil {
		return false
	}
	p.name = fmt.Sprint(p.name[:3], c.rng.Uint32())
	if p.user != nil {
		p.user.signIns = p.user.signIns.renew()
		c.renamed(p.user, p.name)
	}
	c.publish()
	return true
}

func (c *campaign) beginOutage() bool {
	if c.outage {
		return false
	}
	c.outage = true
	c.publish()
	c.pass(outageDelay - providerDelay)
	return true
}

func (c *campaign) endOutage() bool {
	if !c.outage {
		return false
	}
	c.outage = false
	c.publish()
	return true
}

// idle is shorter than the time after which a console session without requests ends.
func (c *campaign) idle() bool {
	c.pass(12 * time.Minute)
	return true
}
