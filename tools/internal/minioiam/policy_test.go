package minioiam

import (
	"testing"

	"ashlar/s3gw/policy"
)

func TestPublicPolicyGivesUsersNoMoreThanAnonymous(t *testing.T) {
	doc, _, err := BucketPolicy([]byte(`{"Statement":[
		{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::web/*"},
		{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::web/secret/*"}]}`), "web", true)
	if err != nil {
		t.Fatal(err)
	}
	p, err := policy.Parse(doc, policy.Bucket, "web")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		who, key string
		want     policy.Decision
	}{{"Anonymous", "index", policy.Allow}, {"Anonymous", "secret/x", policy.Deny}, {"User", "secret/x", policy.None}} {
		r := &policy.Request{Action: "s3:GetObject", Resource: "arn:aws:s3:::web/" + c.key, Values: func(string) []string { return []string{c.who} }}
		if got := p.Evaluate(r); got != c.want {
			t.Errorf("%s reads %s: %v, want %v", c.who, c.key, got, c.want)
		}
	}
}
