package api

import (
	"strings"
	"testing"
)

func TestImportGivesNoMoreThanCreate(t *testing.T) {
	const wildcard = `{"Effect":"Allow","Action":"iam:*AccessKey*","Resource":"*"}`
	long := strings.Repeat("s", 40)
	for _, c := range []struct {
		statements string
		want       string // for a short secret, a second key and a third
	}{
		{wildcard + `,{"Effect":"Deny","Action":"iam:CreateAccessKey","Resource":"*"}`, "AccessDenied AccessDenied AccessDenied"},
		{`{"Effect":"Allow","NotAction":"iam:CreateAccessKey","Resource":"*"}`, "AccessDenied AccessDenied AccessDenied"},
		{wildcard + `,{"Effect":"Deny","Action":"iam:ImportAccessKey","Resource":"*"}`, "AccessDenied AccessDenied AccessDenied"},
		{wildcard, "AccessDenied OK LimitExceeded"},
		{`{"Effect":"Allow","Action":"iam:*","Resource":"*"}`, "OK OK OK"},
	} {
		h := start(t)
		h.user(t, "boss", "")
		from := h.user(t, "helpdesk", `{"Version":"2012-10-17","Statement":[`+c.statements+`]}`)
		var got []string
		for _, key := range [][2]string{{"short", "password"}, {"second", long}, {"third", long}} {
			_, err := h.ask(t, from, "ImportAccessKey", "UserName", "boss", "AccessKeyId", key[0], "SecretAccessKey", key[1])
			got = append(got, codeOf(err))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", c.statements, got, c.want)
		}
	}
}
