package console

import (
	"net/http"
	"strings"

	"ashlar/s3gw/internal/auth/accesscheck"
)

// question describes a request as the console would send it. on is the bucket, key and version of
// an S3 action, or the name and policy ARN of an IAM action; the last ones may be left out.
func (v *visit) question(action string, on ...string) accesscheck.Question {
	var names [3]string
	copy(names[:], on)
	q := accesscheck.Question{Action: action, Client: v.Proxies.Of(v.r), Header: http.Header{"X-Amz-Content-Sha256": {strings.Repeat("0", 64)}}}
	if strings.HasPrefix(action, "iam:") {
		q.Name, q.PolicyARN = names[0], names[1]
	} else {
		q.Bucket, q.Key, q.Version = names[0], names[1], names[2]
	}
	return q
}

// offers reports whether a page offers a request. The gateway decides again when it is sent.
func (v *visit) offers(q accesscheck.Question) bool {
	if v.Gateway == nil || v.Gateway.Authorizer == nil {
		return v.Gateway != nil
	}
	allowed, err := v.Gateway.Authorizer.Allows(v.r, v.id, q)
	return allowed && err == nil
}

func (v *visit) may(action string, on ...string) bool { return v.offers(v.question(action, on...)) }

// holds is may for what the console shows without sending a request.
func (v *visit) holds(action string, on ...string) bool {
	return v.may(action, on...) && v.Gateway.Authorizer != nil
}

// mayList is may for the listing of a folder.
func (v *visit) mayList(action, bucket, prefix string) bool {
	q := v.question(action, bucket)
	q.Query = pageUnder(prefix)
	return v.offers(q)
}

// May reports whether the visitor has a permission; see question.
func (f frame) May(action string, on ...string) bool { return f.v.may(action, on...) }

// Can is May for a change, which a read-only console rejects.
func (f frame) Can(action string, on ...string) bool { return f.Writable && f.May(action, on...) }

// CanCreate is Can for something whose name the visitor has yet to choose.
func (f frame) CanCreate(action string, on ...string) bool {
	q := f.v.question(action, on...)
	q.AnyName = true
	q.Header.Set("If-None-Match", "*")
	return f.Writable && f.v.offers(q)
}
