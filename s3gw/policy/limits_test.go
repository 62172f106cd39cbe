package policy

import (
	"strings"
	"testing"
)

func TestOperandsAtTheirLimits(t *testing.T) {
	longest := strings.Repeat("9", numberBytesMax)
	for _, c := range []struct {
		operator, key, operand, value string
		want                          Decision
	}{
		{"NumericGreaterThan", "s3:max-keys", "1", longest, Allow},
		{"NumericGreaterThan", "s3:max-keys", "1", longest + "9", None},
		{"IpAddress", "aws:sourceip", "::ffff:192.0.2.1", "192.0.2.1", Allow},
		{"StringEquals", "s3:prefix", "${aws:username, ''}/", "/", Allow},
		{"ArnLike", "aws:principalarn", "arn:aws:iam::1:user/*", "arn:aws:iam::1:user/a:b", Allow},
		{"ArnLike", "aws:principalarn", "arn:aws:iam::*:user/a", "arn:aws:iam::1:2:user/a", None},
	} {
		p := mustParse(t, bucketPolicy(everybody+`,"Action":"s3:ListBucket","Resource":"arn:aws:s3:::b","Condition":{"`+c.operator+`":{"`+c.key+`":"`+c.operand+`"}}`))
		r := &Request{Action: "s3:ListBucket", Resource: s3ARN + "b", Values: context(map[string][]string{c.key: {c.value}})}
		if got := p.Evaluate(r); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestAnEmptyResourceCoversNoPrefix(t *testing.T) {
	p, _ := parsePattern("${aws:username, ''}", true, func(string) bool { return true })
	if _, all := p.matchBelow("", &Request{}); all {
		t.Error("the empty text matches all texts")
	}
}

// A denial follows a renamed user. A permission does not, and neither does an exception from a denial.
func TestFormerNames(t *testing.T) {
	const former = `"arn:aws:iam::1:user/former"`
	renamed := Principal{Account: "1", ARNs: []string{"arn:aws:iam::1:user/present"}, FormerARNs: []string{strings.Trim(former, `"`)}}
	for _, c := range []struct {
		effect, who string
		want        Decision
	}{
		{"Deny", `"Principal":{"AWS":` + former + `}`, Deny},
		{"Deny", everybody + `,"Condition":{"StringEquals":{"aws:username":"former"}}`, Deny},
		{"Deny", everybody + `,"Condition":{"ArnEquals":{"aws:PrincipalArn":` + former + `}}`, Deny},
		{"Deny", everybody + `,"Condition":{"StringEquals":{"aws:username":"other"}}`, None},
		{"Deny", everybody + `,"Condition":{"StringNotEquals":{"aws:username":"former"}}`, Deny},
		{"Deny", `"NotPrincipal":{"AWS":` + former + `}`, Deny},
		{"Allow", `"Principal":{"AWS":` + former + `}`, None},
		{"Allow", everybody + `,"Condition":{"StringEquals":{"aws:username":"former"}}`, None},
	} {
		p := mustParse(t, strings.Replace(bucketPolicy(c.who+`,"Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"`), "Allow", c.effect, 1))
		values := context(map[string][]string{"aws:username": {"present"}, "aws:principalarn": renamed.ARNs})
		if got := p.Evaluate(&Request{Principal: renamed, Action: "s3:GetObject", Resource: s3ARN + "b/k", Values: values}); got != c.want {
			t.Errorf("%s %s: %v, want %v", c.effect, c.who, got, c.want)
		}
	}
}

func TestOnlyPermissionsOpenABucket(t *testing.T) {
	const read = `,"Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"`
	for effect, opens := range map[string]bool{"Allow": true, "Deny": false} {
		if p := mustParse(t, strings.Replace(bucketPolicy(`"NotPrincipal":{"AWS":"111"}`+read), "Allow", effect, 1)); p.AllowsAllBut() != opens {
			t.Errorf("%s with NotPrincipal allows all but some: %v", effect, !opens)
		}
		if p := mustParse(t, string(ofMinIO(`"Effect":"`+effect+`",`+everybody+read))); p.Public() != opens {
			t.Errorf("%s with MinIO's rules is public: %v", effect, !opens)
		}
	}
}
