package minioiam

import (
	"strings"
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
		r := &policy.Request{Action: "s3:GetObject", Resource: "arn:aws:s3:::web/" + c.key, Principal: policy.Principal{Anonymous: c.who == "Anonymous"}}
		if got := p.Evaluate(r); got != c.want {
			t.Errorf("%s reads %s: %v, want %v", c.who, c.key, got, c.want)
		}
	}
}

func TestDenialForEverybodyAndANameIsKept(t *testing.T) {
	for _, minio := range []bool{true, false} {
		doc, notes, err := BucketPolicy([]byte(`{"Statement":{"Effect":"Deny","Principal":{"AWS":["guest","*"]},"Action":"s3:*","Resource":"arn:aws:s3:::web/*"}}`), "web", minio)
		p, _ := policy.Parse(doc, policy.Bucket, "web")
		r := &policy.Request{Action: "s3:GetObject", Resource: "arn:aws:s3:::web/x", Principal: policy.Principal{Anonymous: true}}
		if err != nil || notes != nil || p.Evaluate(r) != policy.Deny {
			t.Errorf("MinIO %v: %s %q %v", minio, doc, notes, err)
		}
	}
}

func TestConditionOnAVersionIDOnlyNarrows(t *testing.T) {
	const condition = `"Resource":"arn:aws:s3:::*","Condition":{"StringEquals":{"s3:versionid":"0f1e"}}}`
	doc, notes, err := identityPolicy([]byte(`{"Statement":[{"Effect":"Allow","Action":"s3:GetObject",`+condition+`,{"Effect":"Deny","Action":"s3:DeleteObject",`+condition+`]}`), false, bucketNames{})
	const want = `{"Statement":[{"Effect":"Deny","Action":["s3:DeleteObject"],"Resource":["arn:aws:s3:::*"]}],"Version":"MinIO"}`
	if text := strings.Join(notes, "\n"); err != nil || doc != want ||
		!strings.Contains(text, "s3:GetObject: an Allow statement was left out") || !strings.Contains(text, "s3:DeleteObject: a Deny statement now denies more") {
		t.Errorf("%s %q %v", doc, notes, err)
	}
}

func TestDenialOfAdminActionsIsKept(t *testing.T) {
	for _, condition := range []string{"", `,"Condition":{"StringEquals":{"unknown":"x"}}`} {
		doc, _, err := identityPolicy([]byte(`{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::*"},
			{"Effect":"Deny","Action":["admin:CreateServiceAccount","admin:CreateUser"]`+condition+`}]}`), false, bucketNames{})
		p, _ := policy.Parse([]byte(doc), policy.Identity, "")
		create := &policy.Request{Action: "iam:CreateAccessKey", MinIO: policy.MinIOView{Action: "admin:CreateServiceAccount"}}
		read := &policy.Request{Action: "s3:GetObject", Resource: "arn:aws:s3:::web/x"}
		if err != nil || p.Evaluate(create) != policy.Deny || p.Evaluate(read) != policy.Allow {
			t.Errorf("%s %v", doc, err)
		}
	}
}

func TestDenialOfSingleSignOnIsReported(t *testing.T) {
	for statement, want := range map[string]int{
		`"Effect":"Deny","Action":"sts:AssumeRoleWithWebIdentity"`:                   1,
		`"Effect":"Deny","Action":["s3:DeleteObject","sts:*"],"Resource":"*"`:        1,
		`"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity"`:                  0,
		`"Effect":"Deny","Action":"sts:AssumeRole"`:                                  0,
		`"Effect":"Deny","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::web/*"`: 0,
	} {
		_, notes, err := identityPolicy([]byte(`{"Statement":[{`+statement+`}]}`), false, bucketNames{})
		if err != nil || len(notes) != want || want > 0 && !strings.Contains(notes[0], "does not restrict single sign-on") {
			t.Errorf("%s: %q %v", statement, notes, err)
		}
	}
}

// MinIO applies no policy to AssumeRole. A document that differs from an earlier release's would also make
// the next run replace the service accounts that have it.
func TestDenialOfSTSActionsIsLeftOut(t *testing.T) {
	const allow = `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`
	for _, action := range []string{"sts:AssumeRoleWithWebIdentity", "sts:*"} {
		source := `{"Statement":[` + allow + `,{"Effect":"Deny","Action":"` + action + `"}]}`
		doc, _, err := identityPolicy([]byte(source), false, bucketNames{})
		if err != nil || doc != string(allOfS3) {
			t.Errorf("%s: %s %v", action, doc, err)
		}
	}
}
