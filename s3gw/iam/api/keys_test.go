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

func TestCompareAndReplaceKey(t *testing.T) {
	h := start(t)
	root, old, fresh := h.root(t), strings.Repeat("o", 40), strings.Repeat("f", 40)
	allowing := func(name, actions string) sender {
		return h.user(t, name, `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":[`+actions+`],"Resource":"*"}]}`)
	}
	reader, creator := allowing("reader", `"iam:List*"`), allowing("creator", `"iam:ImportAccessKey","iam:CreateAccessKey"`)
	h.user(t, "app", "")
	for i, c := range []struct {
		from                       sender
		action, user, secret, want string
	}{
		{root, "ImportAccessKey", "app", old, "OK"},
		{reader, "ListAccessKeys", "app", old, "AccessDenied"},
		{root, "ListAccessKeys", "reader", old, "NoSuchEntity"},
		{creator, "ImportAccessKey", "app", fresh, "AccessDenied"},
		{root, "ImportAccessKey", "reader", fresh, "EntityAlreadyExists"},
		{root, "ListAccessKeys", "app", old, "OK true"},
		{root, "ImportAccessKey", "app", fresh, "OK"},
		{root, "ListAccessKeys", "app", old, "OK false"},
		{root, "ListAccessKeys", "app", fresh, "OK true"},
	} {
		params := []string{"UserName", c.user, "AccessKeyId", "app-key", "SecretAccessKey", c.secret}
		if c.action == "ImportAccessKey" {
			params = append(params, "Replace", "true")
		}
		doc, err := h.ask(t, c.from, c.action, params...)
		if got := strings.TrimSpace(codeOf(err) + " " + field(doc, "SecretMatches")); got != c.want {
			t.Errorf("step %d, %s: %s, want %s", i, c.action, got, c.want)
		}
	}
}
