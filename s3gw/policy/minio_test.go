package policy

import (
	"strings"
	"testing"
)

// tools/internal/rigs/differential compares the rules with a real MinIO. These are the cases that it cannot send.

func ofMinIO(statement string) []byte {
	return []byte(`{"Version":"MinIO","Statement":[{` + statement + `}]}`)
}

func TestMinIODocumentsThatAreRejected(t *testing.T) {
	const allow = `"Effect":"Allow","Action":"s3:*","Resource":"*"`
	for _, c := range []struct {
		kind            Kind
		statement, want string
	}{
		{Trust, allow, "trust policy"},
		{Bucket, allow, "Principal"},
		{Bucket, allow + `,"Principal":{"AWS":["*","000000000001"]}`, "only to anonymous"},
		{Bucket, allow + `,"NotPrincipal":"*"`, "unknown element"},
		{Identity, `"Effect":"Deny","Action":"s3:*"`, "resources"},
		{Identity, allow + `,"NotAction":"s3:GetObject"`, "not both"},
		{Identity, allow + `,"Condition":{"StringEquals":{"aws:SourceVpc":"x"}}`, "invalid condition key"},
		{Identity, allow + `,"Condition":{"ArnLike":{"aws:username":"x"}}`, "invalid condition type"},
		{Identity, allow + `,"Condition":{"IpAddress":{"aws:SourceIp":"x"}}`, "invalid value"},
		{Identity, allow + `,"Sid":"` + strings.Repeat("x", MinIOBytesMax) + `"`, "larger"},
	} {
		if _, err := Parse(ofMinIO(c.statement), c.kind, "b"); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.100s: %v, want %q", c.statement, err, c.want)
		}
	}
}

func TestMinIORules(t *testing.T) {
	const all, allBut = `"Effect":"Allow","Action":"*","Resource":"*"`, `"Effect":"Allow","NotAction":"s3:GetObject","Resource":"*"`
	const secret = `"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/secret/*"`
	for _, c := range []struct {
		statement string
		r         Request
		want      Decision
	}{
		{all, Request{Action: "iam:CreateUser", Resource: "*"}, None},
		{all, Request{Action: "ashlar:TraceRequests", Resource: s3ARN + "*"}, None},
		{all, Request{Action: "s3:ReplicateObject", Resource: s3ARN + "b/k", Named: true}, None},
		{allBut, Request{Action: "s3:PutObject", Resource: s3ARN + "b/k"}, Allow},
		{allBut, Request{Action: "s3:GetObjectVersion", Resource: s3ARN + "b/k"}, None},
		{secret, Request{Action: "s3:GetObject", Resource: s3ARN + "b/", Below: true}, Deny},
		{secret, Request{Action: "s3:GetObject", Resource: s3ARN, Below: true}, Deny}, // in any bucket
		{secret, Request{Action: "s3:GetObject", Resource: s3ARN + "b/open/", Below: true}, None},
		{`"Effect":"Allow","Action":"s3:Put*","Resource":"arn:aws:s3:::b/up/*"`, Request{Action: "s3:PutObjectAcl", Resource: s3ARN + "b/up/k"}, None},
		{`"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::b/k"`, Request{Action: "s3:GetObject", Resource: s3ARN + "b/x/../k"}, None},
	} {
		p, err := Parse(ofMinIO(c.statement), Identity, "")
		if got := p.Evaluate(&c.r); err != nil || got != c.want {
			t.Errorf("%s: %s on %s: %v %v, want %v", c.statement, c.r.Action, c.r.Resource, got, err, c.want)
		}
	}
}
