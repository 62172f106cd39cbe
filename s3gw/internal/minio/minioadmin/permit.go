package minioadmin

import (
	"maps"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// permit returns an error unless the sender may do these IAM actions with these parameters.
func (c *call) permit(params map[string]string, actions ...string) error {
	for _, action := range actions {
		if err := c.IAM.AuthorizeMinIO(c.ctx, c.Request.Request, c.adminAction, action, params); err != nil {
			return c.explain(err)
		}
	}
	return nil
}

// explain words a denial of IAM for somebody who uses mc.
func (c *call) explain(err error) error {
	switch {
	case !is(err, s3.AccessDenied):
		return err
	case c.Sender.Plain:
		return s3.E(s3.AccessDenied, "Temporary credentials without a role cannot administer identities. Use an access key.")
	}
	return s3.E(s3.AccessDenied, s3.Classify(err).Text()+" (in a policy from mc: "+c.adminAction+")")
}

// permitOn is permit for actions on a user or group, which need not exist.
func (c *call) permitOn(p *principal, actions ...string) error {
	return c.permit(p.params(), actions...)
}

// permitLink is permit for attaching or detaching a policy.
func (c *call) permitLink(verb string, p *principal, arn string) error {
	params := map[string]string{"PolicyArn": arn}
	maps.Copy(params, p.params())
	return c.permit(params, verb+p.word()+"Policy")
}

// rejectDenied returns an error if a policy denies one of these admin: actions. It is for a request
// that also does what they stand for, although it does not need their permissions.
func (c *call) rejectDenied(adminActions ...string) error {
	for _, action := range adminActions {
		if c.decideAs(action, action, "*") == policy.Deny {
			return s3.E(s3.AccessDenied, "A policy denies you "+action+", and that denial covers this request too.")
		}
	}
	return nil
}

func (c *call) decide(action, arn string) policy.Decision {
	return c.decideAs(c.adminAction, action, arn)
}

func (c *call) decideAs(adminAction, action, arn string) policy.Decision {
	return c.Sender.Judge(&policy.Request{Principal: c.Sender.Principal(), Action: action, Resource: arn, Hops: c.Hops,
		MinIO: policy.MinIOView{Action: adminAction}, Values: func(key string) []string {
			if v := c.Sender.Value(key); v != nil {
				return v
			}
			if key == "aws:resourceaccount" {
				return []string{c.account.ID}
			}
			return c.Value(key)
		}})
}

// permitListed is permitOn for an entry of a listing, which has been permitted. It does not read the entry again.
func (c *call) permitListed(p *principal, actions ...string) error {
	arn := iam.ARN(c.account, p.sort.String(), p.path, p.name)
	for _, action := range actions {
		if c.decide("iam:"+action, arn) != policy.Allow {
			return c.permitOn(p, actions...) // it may depend on the entry's boundary
		}
	}
	return nil
}

// isSelfService reports whether a user of MinIO acts on itself with its own, unlimited access key,
// and no policy denies the actions. A key that it creates then has at most that key's permissions.
func (c *call) isSelfService(p *principal, actions ...string) bool {
	who := c.Sender
	if p.row == nil || p.row.Id != who.ID || who.MinIOName != c.AccessKey || who.Scope != nil || who.Boundary != nil || !who.Expires.IsZero() {
		return false
	}
	for _, action := range actions {
		if c.decide("iam:"+action, who.ARN) == policy.Deny {
			return false
		}
	}
	return true
}

// permitOrSelf is permitOn for what a user may do to itself.
func (c *call) permitOrSelf(p *principal, actions ...string) error {
	if c.isSelfService(p, actions...) {
		return nil
	}
	return c.permitOn(p, actions...)
}

// lacksUserAdministration reports whether AWS's limits apply to the keys that the sender gives to
// a user: see directory.ImportedKey.Ordinary.
func (c *call) lacksUserAdministration(p *principal) (bool, error) {
	err := c.permitOn(p, "CreateUser")
	if is(err, s3.AccessDenied) {
		return true, nil
	}
	return false, err
}

// record names what the request is about in its audit record. Details are pairs of a name and a value.
func (c *call) record(resource string, details ...string) {
	c.Change.Amend(func(r *audit.Record) {
		r.Resource = resource
		for i := 0; i < len(details); i += 2 {
			if details[i+1] != "" {
				r.Set(details[i], details[i+1])
			}
		}
	})
}

// revoking lets the request's changes through when the store is full.
func (c *call) revoking() { c.Directory = c.Directory.ForRemoval() }
