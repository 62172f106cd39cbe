package policy

import (
	"strings"
	"testing"
)

// TestPoliciesFromAWS: an identity policy that was made for AWS is accepted with actions and condition
// keys that mean nothing here, unless one of Ashlar's actions depends on one that no request has. named is
// what the error must name.
func TestPoliciesFromAWS(t *testing.T) {
	for statement, named := range map[string]string{
		// Other services, with whatever they have.
		`"Effect":"Allow","Action":["ec2:StartInstances","ec2:StopInstances"],"Resource":"arn:aws:ec2:*:*:instance/*","Condition":{"StringEquals":{"aws:ResourceTag/owner":"${aws:username}","ec2:ResourceTag/x":"${datazone:domainId}"}}`: "",
		`"Effect":"Deny","Action":"kms:*","Resource":"*","Condition":{"StringNotLike":{"kms:EncryptionContext:aws:s3:arn":"arn:aws:s3:::b*"}}`:                                                                                             "",
		`"Effect":"Allow","Action":"iam:PassRole","Resource":"*","Condition":{"StringEquals":{"iam:PassedToService":"ec2.amazonaws.com"}}`:                                                                                                 "",
		`"Effect":"Allow","Action":"iam:CreateServiceLinkedRole","Resource":"*","Condition":{"StringLike":{"iam:AWSServiceName":"backup.amazonaws.com"}}`:                                                                                  "",
		// A statement for two services, which allows nothing of S3: on AWS neither.
		`"Effect":"Allow","Action":["s3:GetObject","kms:Decrypt"],"Resource":"*","Condition":{"StringLike":{"kms:ViaService":"s3.*.amazonaws.com"}}`:                           "",
		`"Effect":"Allow","Action":["s3:GetObject","kms:Decrypt"],"Resource":"*","Condition":{"StringNotLike":{"kms:ViaService":"s3.*.amazonaws.com"}}`:                        "kms:ViaService",
		`"Effect":"Deny","Action":["s3:GetObject","kms:Decrypt"],"Resource":"*","Condition":{"StringLike":{"kms:ViaService":"s3.*.amazonaws.com"}}`:                            "kms:ViaService",
		`"Effect":"Allow","Action":"s3:GetObject","Resource":"*","Condition":{"ArnLike":{"ec2:SourceInstanceARN":"arn:aws:ec2:*:*:instance/i-1"}}`:                             "ec2:SourceInstanceARN",
		`"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/${saml:sub}/*"`:                                                                                   "saml:sub",
		`"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/${cognito-identity.amazonaws.com:sub}/*"`:                                                         "",
		`"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/${aws:PrincipalTag/team}/*"`:                                                                      "aws:PrincipalTag/team",
		`"Effect":"Allow","Action":"s3:ListBucket","Resource":"*","Condition":{"StringLike":{"s3:prefix":"${aws:PrincipalTag/team}/*"}}`:                                       "aws:PrincipalTag/team",
		`"Effect":"Deny","NotAction":"iam:*","Resource":"*","Condition":{"BoolIfExists":{"aws:PrincipalIsAWSService":"false"},"StringNotEquals":{"aws:PrincipalOrgID":"o-1"}}`: "aws:PrincipalOrgID",
		// Actions that S3 has on AWS, has had since, or never had.
		`"Effect":"Allow","Action":["s3:ListJobs","s3:DescribeJob","s3:ListStorageLensConfigurations","s3:GetBucketAbac"],"Resource":"*"`: "",
		`"Effect":"Deny","Action":["s3:PutBucketAbac","s3:PutObjectAnnotation","s3:*StorageLens*"],"Resource":"*"`:                        "",
		`"Effect":"Allow","Action":["s3:GetObject","s3:GetObjectFromTheFuture"],"Resource":"*"`:                                           "",
		`"Effect":"Deny","Action":"s3:DeletObject","Resource":"*"`:                                                                        "s3:DeletObject",
		`"Effect":"Allow","NotAction":"s3:DeletObject","Resource":"*"`:                                                                    "s3:DeletObject",
		`"Effect":"Allow","Action":"*:*","Resource":"*"`:                                                                                  "",
		// Keys of S3 that there are not, also where nothing of ours depends on them.
		`"Effect":"Allow","Action":"s3:ListJobs","Resource":"*","Condition":{"StringEquals":{"s3:jobs":"x"}}`:           "s3:jobs",
		`"Effect":"Allow","Action":"ec2:*","Resource":"*","Condition":{"StringEquals":{"aws:SourceAddress":"x"}}`:       "aws:SourceAddress",
		`"Effect":"Allow","Action":"s3:CreateJob","Resource":"*","Condition":{"Null":{"s3:RequestJobPriority":"true"}}`: "",
	} {
		p, err := Parse([]byte(`{"Version":"2012-10-17","Statement":{`+statement+`}}`), Identity, "")
		if err == nil {
			err = p.Check()
		}
		if named == "" && err != nil || named != "" && (err == nil || !strings.Contains(err.Error(), `"`+named+`"`)) {
			t.Errorf("%s: %v, want one that names %q", statement, err, named)
		}
	}
}

// TestTrustPolicies: a role that trusts an identity provider can ask for whatever is in
// its tokens, and for nothing that another provider would have to say.
func TestTrustPolicies(t *testing.T) {
	const github = `"Principal":{"Federated":"arn:aws:iam::1:oidc-provider/token.actions.githubusercontent.com"},"Action":"sts:AssumeRoleWithWebIdentity"`
	for statement, named := range map[string]string{
		github + `,"Condition":{"StringEquals":{"token.actions.githubusercontent.com:aud":"sts.amazonaws.com"},"StringLike":{"token.actions.githubusercontent.com:sub":"repo:o/r:*"}}`:   "",
		github + `,"Condition":{"StringEquals":{"token.actions.githubusercontent.com:job_workflow_ref":"o/r/.github/workflows/w.yml@refs/heads/main"}}`:                                  "",
		github + `,"Condition":{"StringNotEquals":{"token.actions.githubusercontent.co:sub":"repo:o/r:*"}}`:                                                                              "token.actions.githubusercontent.co:sub",
		`"Principal":{"Federated":"arn:aws:iam::1:oidc-provider/x.auth0.com/"},"Action":"sts:AssumeRoleWithWebIdentity","Condition":{"StringEquals":{"x.auth0.com/:aud":"client"}}`:      "",
		`"Principal":{"Federated":"accounts.google.com"},"Action":"sts:AssumeRoleWithWebIdentity","Condition":{"StringEquals":{"accounts.google.com:oaud":"x"}}`:                         "",
		`"Principal":{"Federated":"arn:aws:iam::1:saml-provider/corp"},"Action":"sts:AssumeRoleWithSAML","Condition":{"StringEquals":{"SAML:aud":"https://signin.aws.amazon.com/saml"}}`: "",
		`"Principal":{"AWS":"1"},"Action":["sts:AssumeRole","sts:TagSession"],"Condition":{"StringEquals":{"sts:ExternalId":"x"},"Bool":{"aws:MultiFactorAuthPresent":"true"}}`:          "",
		`"Principal":{"AWS":"1"},"Action":"sts:AssumeRole","Condition":{"StringEquals":{"id.example:sub":"x"}}`:                                                                          "id.example:sub",
		`"Principal":{"AWS":"*"},"Action":"sts:AssumeRole","Condition":{"StringEquals":{"aws:PrincipalOrgID":"o-1"}}`:                                                                    "aws:PrincipalOrgID",
		`"Principal":{"Service":"ec2.amazonaws.com"},"Action":"sts:AssumeRole"`:                                                                                                          "",
	} {
		p, err := Parse([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow",`+statement+`}}`), Trust, "")
		if err == nil {
			err = p.Check()
		}
		if named == "" && err != nil || named != "" && (err == nil || !strings.Contains(err.Error(), `"`+named+`"`)) {
			t.Errorf("%s: %v, want one that names %q", statement, err, named)
		}
	}
}

// TestUnknownActionsAllowNothing of what there is.
func TestUnknownActionsAllowNothing(t *testing.T) {
	p, err := Parse([]byte(`{"Statement":{"Effect":"Allow","Action":["s3:GetObjectX","s3:PutObjectX*"],"Resource":"*"}}`), Identity, "")
	if err != nil {
		t.Fatal(err)
	}
	for action := range evaluated {
		if d := p.Evaluate(&Request{Action: action, Resource: "arn:aws:s3:::b/k"}); d != None {
			t.Errorf("%s: %v", action, d)
		}
	}
}

// TestWhatWasKeptIsStillRead: policies that were accepted before Check existed mean what they meant.
func TestWhatWasKeptIsStillRead(t *testing.T) {
	doc := bucketPolicy(everybody + `,"Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*","Condition":{"StringNotEquals":{"aws:SourceVpce":"vpce-1"}}`)
	p := mustParse(t, doc)
	if p.Check() == nil {
		t.Error("it is taken anew")
	}
	if d := p.Evaluate(&Request{Principal: Principal{Anonymous: true}, Action: "s3:GetObject", Resource: "arn:aws:s3:::b/k"}); d != Allow {
		t.Error(d)
	}
}
