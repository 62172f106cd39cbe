// Package policy judges requests by AWS policy documents: it parses the JSON of a
// bucket policy, an identity policy or a trust policy, and says whether it denies
// or allows an action on a resource.
//
// It is pure: no clock, no network, no store. What a condition may ask for is
// passed in as a function from condition keys to values. A document that it does
// not understand whole is refused when it is parsed: an unknown operator, key or
// element is never ignored, since a condition that is ignored opens a door.
//
// How the judgements of several documents are combined (identity, boundary,
// session, bucket; one account or two) is the caller's affair: package iam and
// the gateway do that.
//
//	parse.go      JSON to Policy, and everything that is malformed
//	syntax.go     where a document stops being JSON, and why
//	pattern.go    wildcards and policy variables
//	condition.go  operators
//	keys.go       the condition keys that there are    actions.go    the actions
//	check.go      what should not be kept although it can be read
//	explain.go    which statements apply to a request    folders.go    the folders that a policy names
//	public.go     whether a bucket policy makes a bucket public    intersect.go    what two documents both allow
//	minio.go      documents that keep MinIO's rules    minioconditions.go    their conditions
//	hops.go       requests that may have come through a proxy
//	minioforms.go what MinIO accepts in a bucket policy, and AWS does not
package policy

import (
	"slices"
	"strings"
)

// Decision is what one document says about one request. The greater wins.
type Decision uint8

const (
	// None: no statement matches.
	None Decision = iota
	// Delegated: allowed to the account as a whole. Whoever acts for the account
	// needs the right from its own policies too.
	Delegated
	// Allow: allowed to exactly this principal, or to everybody.
	Allow
	// Deny: forbidden, whatever else is allowed.
	Deny
)

func (d Decision) String() string {
	return [...]string{"none", "delegated", "allow", "deny"}[d]
}

// Principal is who asks. The zero value with Anonymous set is nobody.
type Principal struct {
	Anonymous bool
	// Root says that the account itself asks.
	Root bool
	// Account and Canonical are the two ids of the account.
	Account, Canonical string
	// ARNs name the principal: of a session, first the session and then its role.
	ARNs []string
	// FormerARNs named a user before an identity provider renamed it. Only denials match them.
	FormerARNs []string
}

// Request is one question.
type Request struct {
	Principal Principal
	// Action is for example s3:GetObject, Resource an ARN.
	Action, Resource string
	// Values returns the values of a condition key, given in lower case; nil for a
	// key that the request does not have. Nil means that there are none at all.
	Values func(key string) []string
	// Below asks about every object whose ARN begins with Resource, whatever its tags and its
	// version: a statement that could deny one of them denies. Only a statement that allows
	// all of them allows.
	Below bool
	// Named ignores statements that allow the action only through a wildcard that covers
	// s3:PutObject too: s3:Replicate* counts, s3:* does not.
	Named bool
	// Literal ignores statements that allow the action only through a wildcard or NotAction.
	Literal bool
	// MinIO concerns documents with MinIOVersion. Others only deny or exclude its admin: actions.
	MinIO MinIOView
	// Hops are further senders that the request must be allowed for.
	Hops []Hop

	hop *Hop // set by Senders
}

func (r *Request) values(key string) []string {
	if r.Values == nil {
		return nil
	}
	return r.Values(key)
}

// Policy is a document that was understood.
type Policy struct {
	statements []statement
	minio      *minioPolicy // in place of statements
	observer   func(Match)  // nil, except in the result of Observed
}

type statement struct {
	deny bool
	// principals is nil in identity policies, whose principal is their owner.
	principals    *principals
	notPrincipals bool
	actions       []pattern
	notActions    bool
	resources     []pattern // nil in trust policies
	notResources  bool
	conditions    []condition
}

// Evaluate returns the strongest judgement among the statements.
func (p *Policy) Evaluate(r *Request) Decision {
	best := None
	if p == nil {
		return best
	}
	if len(r.Hops) > 0 {
		return r.Strictest(p.Evaluate)
	}
	if p.observer != nil {
		p.report(r)
	}
	if p.minio != nil {
		return p.minio.evaluate(r)
	}
	for i := range p.statements {
		s := &p.statements[i]
		d := s.judge(r)
		if d == Deny {
			return Deny
		}
		best = max(best, d)
	}
	return best
}

func (s *statement) judge(r *Request) Decision {
	d := Allow
	if s.principals != nil {
		if d = s.principals.match(&r.Principal); s.notPrincipals {
			d = map[bool]Decision{true: Allow, false: None}[d == None]
		} else if s.deny && (s.principals.namesFormerly(&r.Principal) || s.principals.namesWithoutAccount(&r.Principal)) {
			d = Allow
		}
	}
	if d == None || !s.concerns(r) || (r.Named || r.Literal) && !s.deny && !s.names(r) {
		return None
	}
	for i := range s.conditions {
		c := &s.conditions[i]
		if s.deny && !c.op.negated && r.formerly(c.key, c.holds) {
			continue
		}
		if varies := r.varies(c.key); varies && !s.deny || !varies && !c.holds(r) {
			return None
		}
	}
	if s.deny {
		return Deny
	}
	return d
}

// concerns reports whether the statement is about the action and the resource of the request.
func (s *statement) concerns(r *Request) bool {
	if strings.HasPrefix(r.MinIO.Action, adminPrefix) && s.withholdsAdmin(r) {
		return s.deny
	}
	return anyMatch(s.actions, lower(r.Action), r) != s.notActions && (s.resources == nil || s.covers(r))
}

// covers reports whether the statement is about the resource of the request.
func (s *statement) covers(r *Request) bool {
	if !r.Below {
		return anyMatch(s.resources, r.Resource, r) != s.notResources
	}
	for i := range s.resources {
		some, all := s.resources[i].matchBelow(r.Resource, r)
		if all || some && s.deny != s.notResources {
			return !s.notResources
		}
	}
	return s.notResources
}

// names reports whether the statement lists the action as Named and Literal ask.
func (s *statement) names(r *Request) bool {
	return !s.notActions && slices.ContainsFunc(s.actions, func(p pattern) bool {
		return p.match(lower(r.Action), r) && !p.match("s3:putobject", r) && (p.isText || !r.Literal)
	})
}

func variesByObject(key string) bool {
	return key == "s3:versionid" || strings.HasPrefix(key, "s3:existingobjecttag/")
}

func anyMatch(list []pattern, text string, r *Request) bool {
	for i := range list {
		if list[i].match(text, r) {
			return true
		}
	}
	return false
}

// principals is the set of a Principal element.
type principals struct {
	everybody bool
	accounts  map[string]bool // ids of accounts, canonical or not
	arns      map[string]bool
	userNames []string // from ARNs without an account
}

// match says how a principal is named: not at all, through its account, or itself.
func (s *principals) match(p *Principal) Decision {
	switch {
	case s.everybody:
		return Allow
	case p.Anonymous:
		return None
	}
	for _, arn := range p.ARNs {
		if s.arns[arn] {
			return Allow
		}
	}
	if p.Account != "" && s.accounts[p.Account] || p.Canonical != "" && s.accounts[p.Canonical] {
		if p.Root {
			return Allow
		}
		return Delegated
	}
	return None
}
