package api

import (
	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// subject is the resource of an action and condition keys that go with it.
type subject struct {
	arn    string
	values map[string][]string
}

// authorize decides whether an action may run.
func (q *query) authorize() error {
	a := q.action
	switch {
	case q.Sender.Kind == iam.Anonymous && a.anonymous:
		return nil
	case q.Sender.Kind == iam.Anonymous:
		return s3.E(s3.MissingAuthenticationToken, "")
	case q.Service != a.service():
		return s3.E(s3.SignatureDoesNotMatch, "Credential should be scoped to correct service: '"+a.service()+"'.")
	case q.Sender.Plain && a.name != "GetCallerIdentity" && a.name != "AssumeRole":
		return s3.E(s3.AccessDenied, "Credentials of GetSessionToken cannot be used for "+a.need()+".")
	case a.free:
		return nil
	}
	on, err := a.on(q)
	if err != nil {
		return err
	}
	return q.demandOn(a.need(), on)
}

// demandOn returns AccessDenied unless the sender's own policies allow an action.
func (q *query) demandOn(need string, on subject) error {
	if q.Sender.Judge(q.question(q.Sender, need, on)) != policy.Allow {
		return notAuthorized(q.Sender, need, on.arn)
	}
	return nil
}

func notAuthorized(who *iam.Identity, need, arn string) error {
	return s3.E(s3.AccessDenied, "User: "+who.ARN+" is not authorized to perform: "+need+" on resource: "+arn)
}

// question asks policies whether somebody may do something.
func (q *query) question(who *iam.Identity, action string, on subject) *policy.Request {
	view := policy.MinIOView{Action: q.atMinIO}
	return &policy.Request{Principal: who.Principal(), Action: action, Resource: on.arn, MinIO: view, Hops: q.Hops, Values: func(key string) []string {
		if v, has := on.values[key]; has {
			return v
		}
		if v := who.Value(key); v != nil {
			return v
		}
		if key == "aws:resourceaccount" { // unless it is a role of another one, see above
			return []string{q.account.ID}
		}
		return q.Value(key)
	}}
}
