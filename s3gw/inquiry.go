package s3gw

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/accesscheck"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// Authorizer lets a console evaluate requests without sending them.
func (s *Server) Authorizer() accesscheck.Authorizer { return inquiries{s} }

type inquiries struct{ s *Server }

// exampleNamesMax bounds the names that are tried for a question with AnyName.
const exampleNamesMax = 32

func (i inquiries) Allows(r *http.Request, who *iam.Identity, q accesscheck.Question) (bool, error) {
	c := i.call(r, who, q)
	if !q.AnyName {
		return c.wouldAllow(q)
	}
	name, parent, policies := &q.Bucket, s3ARN, who.Policies
	if kind, ok := strings.CutPrefix(q.Action, "iam:Create"); ok {
		name, parent = &q.Name, iam.ARN(who.Account, strings.ToLower(kind), "/", "")
	} else if q.Bucket != "" {
		a, err := c.access(c.bucket)
		if err != nil {
			return false, err
		}
		name, parent, policies = &q.Key, s3ARN+q.Bucket+"/"+q.Key, append(slices.Clip(policies), a.policy)
	}
	folder, examples := *name, []string{"example"}
	for _, p := range slices.Concat(policies, who.Scope, []*policy.Policy{who.Boundary}) {
		examples = append(examples, p.ExampleNames(&policy.Request{Principal: who.Principal(), Action: q.Action, Resource: parent, Values: who.Value})...)
	}
	for _, example := range examples[:min(len(examples), exampleNamesMax)] {
		*name = folder + example
		if allowed, err := i.call(r, who, q).wouldAllow(q); allowed || err != nil {
			return allowed, err
		}
	}
	return false, nil
}

func (i inquiries) Explain(r *http.Request, account *iam.Account, user string, q accesscheck.Question) (e accesscheck.Explanation, err error) {
	if err := checkResource(q); err != nil {
		return e, err
	}
	report := func(s accesscheck.Statement) {
		// A denial of another action can cover this one, but a permission for it grants nothing.
		if (s.Action == q.Action || s.Decision == policy.Deny) && !slices.ContainsFunc(e.Statements, func(known accesscheck.Statement) bool {
			return known.Statement == s.Statement && known.Source == s.Source
		}) {
			e.Statements = append(e.Statements, s)
		}
	}
	who := iam.Unknown
	if user != "" {
		users, ok := i.s.accounts.(*directory.Directory)
		if !ok {
			return e, s3.E(s3.NoSuchEntity, "This gateway has no users.")
		}
		if who, err = users.Observe(r.Context(), account, user, report); err != nil {
			return e, err
		}
	}
	c := i.call(r, who, q)
	if c.bucket != "" && c.route.op != "CreateBucket" {
		cached, err := c.access(c.bucket)
		if err != nil {
			return e, err
		}
		a, source := *cached, accesscheck.Source{Bucket: q.Bucket, Document: string(cached.Setting(settingPolicy))}
		a.policy = a.policy.Observed(func(m policy.Match) { report(accesscheck.Statement{Source: source, Match: m}) })
		c.known[c.bucket] = &a
	}
	e.Allowed, err = c.wouldAllow(q)
	return e, err
}

// checkResource rejects a question that no request would raise, since its result would mislead.
func checkResource(q accesscheck.Question) error {
	on := onObject
	if q.Bucket == "" {
		on = onService
	} else if q.Key == "" {
		on = onBucket
	}
	if r := routeFor(q.Action); r.op != "" && r.on != on && (r.on != onTags || on != onBucket) {
		want := map[target]string{onService: "no resource", onObject: "a resource of the form BUCKET/KEY"}[r.on]
		return s3.E(s3.InvalidArgument, q.Action+" takes "+cmp.Or(want, "a bucket as its resource")+".")
	}
	return nil
}

// routeFor returns the ordinary route that needs an action, or one without an operation.
func routeFor(action string) *route {
	found := &route{need: action}
	for i := range routes {
		r := &routes[i]
		if (r.need == action || versioned[r.need] == action) && r.method != http.MethodHead && (found.op == "" || r.on == onObject && found.on != onObject) {
			found = r
		}
	}
	return found
}

// call returns a call that can be authorized but not served.
func (i inquiries) call(browser *http.Request, who *iam.Identity, q accesscheck.Question) *call {
	c := &call{s: i.s, r: &http.Request{Header: http.Header{"User-Agent": {browser.UserAgent()}}}, ctx: browser.Context(), client: q.Client, who: who,
		auth: &sigv4.Auth{Account: who.Account.Canonical, Time: i.s.now()}, bucket: s3.Bucket(q.Bucket), key: s3.Key(q.Key), query: q.Query,
		route: routeFor(q.Action), doc: &document{}, inquiry: true}
	maps.Copy(c.r.Header, q.Header)
	if who.Kind != iam.Anonymous {
		c.auth.AccessKey = "any"
	}
	return c
}

// wouldAllow is authorize for one action.
func (c *call) wouldAllow(q accesscheck.Question) (bool, error) {
	var err error
	if action, ok := strings.CutPrefix(q.Action, "iam:"); ok {
		if c.s.identities == nil || c.who.Kind == iam.Anonymous {
			return false, nil
		}
		err = c.s.identities.Authorize(c.ctx, &api.Request{Sender: c.who, Service: "iam", Value: c.requestKey, Hops: c.client.Unverified}, action, q.Name, q.PolicyARN)
	} else {
		r := right{action: actionOn(q.Action, q.Version), bucket: c.bucket, key: c.key, version: q.Version}
		if r.action == versioned[c.route.need] {
			r.version = cmp.Or(r.version, "null")
		}
		if err = c.demand(&r); err == nil || c.allowedAtMinIO(r) {
			err = c.checkDisclosures()
		}
	}
	if err != nil && s3.Classify(err).Code == s3.AccessDenied {
		return false, nil
	}
	return err == nil, err
}
