package console

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"ashlar/s3gw/console/internal/locate"
	"ashlar/s3gw/internal/auth/accesscheck"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/policy"
)

// simulatePolicy is AWS's permission to evaluate a user's policies, which discloses them.
const simulatePolicy = "iam:SimulatePrincipalPolicy"

func (v *visit) mayCheck(userARN string) bool {
	return v.Gateway != nil && v.Gateway.Authorizer != nil && v.decide(v.id, v.r, simulatePolicy, userARN) == policy.Allow
}

// checkable are the actions that the gateway's authorizer decides. Roles and the console decide the others.
var checkable = slices.DeleteFunc(policy.Actions(), func(action string) bool {
	return strings.HasPrefix(action, "sts:") || action == viewConsole || action == setBucketQuota
})

// checkPage asks whether a user may do something.
type checkPage struct {
	User, Action, Resource, Address string
	Unencrypted                     bool
	Users, Actions                  []string

	Allowed bool
	// Reason is empty until there is a result.
	Reason     string
	Statements []decidingStatement
}

// decidingStatement has no Text if the visitor may not read its policy.
type decidingStatement struct {
	accesscheck.Source
	Number, Line int
	Text         string
}

// URL opens the statement's policy.
func (s decidingStatement) URL() string {
	if s.ARN != "" {
		return link("/policy", "arn", s.ARN)
	}
	return link("/policy", "bucket", s.Bucket, "user", s.User, "group", s.Group, "name", s.Name)
}

func (v *visit) checkAccess() error {
	get := func(name string) string { return strings.TrimSpace(v.query.Get(name)) }
	p := checkPage{User: get("user"), Action: get("action"), Resource: v.query.Get("resource"), Address: cmp.Or(get("address"), v.Proxies.Of(v.r).IP()),
		Unencrypted: v.query.Has("http"), Actions: checkable}
	var err error
	user := userRecord{ARN: allUsers(v.id)}
	if p.User != "" {
		err = v.iam("GetUser", &user, "UserName", p.User)
	}
	if !v.mayCheck(user.ARN) {
		v.section = bucketsPath
		return denied("Checking access needs the permissions iam:GetUser and " + simulatePolicy + " on the user.")
	}
	p.Users = v.sectionOf(principal{}, "ListUsers", "").Value.Users
	if err == nil && p.Action != "" {
		err = v.explain(&p)
	}
	return v.pageWith(err, "check", "Check access", p)
}

// asked returns the question of the form.
func (v *visit) asked(p *checkPage) (q accesscheck.Question, err error) {
	at := slices.IndexFunc(checkable, func(action string) bool { return strings.EqualFold(action, p.Action) })
	if at < 0 {
		return q, badRequest("Choose one of the suggested actions, such as s3:GetObject.")
	}
	address, err := netip.ParseAddr(p.Address)
	if err != nil {
		return q, badRequest("The client address must be an IP address, such as 192.0.2.7.")
	}
	q = v.question(checkable[at])
	if q.Client = (peer.Client{Address: address.Unmap().WithZone(""), Secure: !p.Unencrypted}); q.Client.Secure {
		q.Client.TLSVersion = "1.3"
	}
	if strings.HasPrefix(q.Action, "iam:") {
		q.Name, q.PolicyARN, _ = strings.Cut(strings.TrimSpace(p.Resource), " ")
		if strings.Contains(q.Name, ":policy/") {
			q.PolicyARN = q.Name
		}
		if !strings.Contains(q.Action, "OpenIDConnect") {
			q.Name = q.Name[strings.LastIndexByte(q.Name, '/')+1:]
		}
		return q, nil
	}
	q.Bucket, q.Key, _ = strings.Cut(strings.TrimPrefix(strings.TrimPrefix(p.Resource, "s3://"), "arn:aws:s3:::"), "/")
	if strings.HasPrefix(q.Action, "s3:ListBucket") {
		q.Query, q.Key = under(q.Key, "delimiter", "/"), ""
	}
	if q.Bucket == "" {
		return q, nil
	}
	if _, err := bucketNamed(q.Bucket); err != nil || v.operator || q.Action == "s3:CreateBucket" {
		return q, err
	}
	if own, err := v.bucketOf(v.r.Context(), v.id.Account, q.Bucket); own == nil {
		return q, cmp.Or(err, denied("Your account has no such bucket."))
	}
	return q, nil
}

func (v *visit) explain(p *checkPage) error {
	q, err := v.asked(p)
	if err != nil {
		return err
	}
	e, err := v.Gateway.Authorizer.Explain(v.r, v.id.Account, p.User, q)
	if err != nil {
		return err
	}
	var denials, grants []accesscheck.Statement
	for _, s := range e.Statements {
		if s.Decision == policy.Deny {
			denials = append(denials, s)
		} else if !s.Boundary && (s.Decision == policy.Allow || e.Allowed) {
			grants = append(grants, s)
		}
	}
	deciding := grants
	p.Allowed = e.Allowed
	switch {
	case e.Allowed && len(grants) > 0:
		p.Reason = "A statement allows it, and none denies it."
	case e.Allowed:
		p.Reason = "An ACL allows it, or a rule of another store that the gateway follows."
	case len(denials) > 0:
		p.Reason, deciding = "A statement denies it, which overrides every permission.", denials
	case len(grants) > 0:
		p.Reason = "A statement allows it, but that is not enough: a permissions boundary or Block Public Access excludes it, or the resource is another account's and both accounts must allow it."
	default:
		p.Reason = "No statement allows it."
	}
	for _, s := range deciding {
		shown := decidingStatement{Source: s.Source, Number: s.Statement + 1}
		if s.Bucket == "" || v.holds("s3:GetBucketPolicy", s.Bucket) {
			shown.Line, shown.Text = locate.Statement(indentJSON(s.Document), s.Statement)
		}
		p.Statements = append(p.Statements, shown)
	}
	return nil
}
