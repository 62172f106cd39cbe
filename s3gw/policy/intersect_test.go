package policy

import (
	"fmt"
	"strings"
	"testing"
)

// Whatever the two documents are, their intersection decides no request more mildly than one of them.
func TestIntersectNeverWidens(t *testing.T) {
	statement := func(effect, action, key string) string {
		return fmt.Sprintf(`{"Effect":%q,"Action":%q,"Resource":"arn:aws:s3:::b/%s"}`, effect, action, key)
	}
	read, write, hide := statement("Allow", "s3:GetObject", "*"), statement("Allow", "s3:PutObject", "*"), statement("Deny", "s3:*", "secret")
	docs := [][]byte{nil, []byte(`{"Statement":` + read + `}`)}
	for _, version := range []string{"2012-10-17", "2008-10-17", MinIOVersion} {
		for _, list := range []string{read, read + "," + write, write + "," + hide, hide, statement("Allow", "s3:*", "${aws:username}"),
			statement("Deny", "s3:GetObject", "a"+strings.Repeat("*", 6000)), statement("Deny", "s3:PutObject", "a"+strings.Repeat("*", 6000))} {
			docs = append(docs, fmt.Appendf(nil, `{"Version":%q,"Statement": [%s]}`, version, list))
		}
	}
	parse := func(doc []byte, kind Kind) *Policy {
		if doc == nil {
			return nil
		}
		p, err := ParseMinIO(doc, kind, "b")
		if err != nil {
			t.Fatalf("%.200s: %v", doc, err)
		}
		return p
	}
	for _, a := range docs {
		for _, b := range docs {
			both := Intersect(a, b, Identity, "")
			first, second, result := parse(a, Identity), parse(b, Identity), parse(both, Identity)
			for _, action := range []string{"s3:GetObject", "s3:PutObject"} {
				for _, key := range []string{"a", "secret", "ann"} {
					r := &Request{Action: action, Resource: "arn:aws:s3:::b/" + key, Values: func(string) []string { return []string{"ann"} }}
					x, y, got := first.Evaluate(r), second.Evaluate(r), result.Evaluate(r)
					if got == Allow && (x != Allow || y != Allow) || got != Deny && (x == Deny || y == Deny) {
						t.Errorf("%s of %s is %v by %.200s and %v by %.200s, but %v by %.200s", action, key, x, a, y, b, got, both)
					}
				}
			}
		}
	}
	if got := Intersect(docs[3], docs[1], Identity, ""); parse(got, Identity).Evaluate(&Request{Action: "s3:GetObject", Resource: "arn:aws:s3:::b/k"}) != Allow {
		t.Errorf("a common statement is missing in %s", got)
	}
	for _, kind := range []Kind{Bucket, Identity, Trust} {
		parse(Intersect([]byte("damaged"), nil, kind, "b"), kind)
	}
}
