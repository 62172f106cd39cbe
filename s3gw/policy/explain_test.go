package policy

import (
	"slices"
	"testing"
)

func TestObservedAndExampleNames(t *testing.T) {
	for _, version := range []string{"2012-10-17", MinIOVersion} {
		p, err := ParseMinIO([]byte(`{"Version":"`+version+`","Statement":[
			{"Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::docs/secret*"},
			{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::other/*"},
			{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::docs/*.jpg"}]}`), Identity, "")
		if err != nil {
			t.Fatal(err)
		}
		var got []Match
		r := &Request{Action: "s3:PutObject", Resource: "arn:aws:s3:::docs/secret.jpg"}
		d := p.Observed(func(m Match) { got = append(got, m) }).Evaluate(r)
		if d != p.Evaluate(r) || !slices.Equal(got, []Match{{0, r.Action, Deny}, {2, r.Action, Allow}}) {
			t.Errorf("%s: %v by %v", version, d, got)
		}
		r.Resource = "arn:aws:s3:::docs/"
		if names := p.ExampleNames(r); !slices.Equal(names, []string{"xxx.jpg"}) {
			t.Errorf("%s: %q", version, names)
		}
	}
}
