package directory

import (
	"testing"

	"ashlar/s3gw/iam/session"
)

func TestAnActionOfMinIOCanBeWithheld(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	for _, statement := range []string{
		`"Effect":"Deny","Action":["s3:GetObject","s3:ForceDeleteBucket"]`, `"Action":"s3:listen*","Effect":"Deny"`,
		`"Effect":"Allow","NotAction":"s3:ListenBucketNotification"`,
	} {
		text := `{"Statement":{` + statement + `,"Resource":"*"}}`
		must(t, w.one.PutInline(ctx, w.home, User, "ann", "limit", text))
		must(t, w.one.CheckManaged(text))
		must(t, w.one.Scope(ctx, w.home, &session.Claims{}, text, nil))
	}
}
