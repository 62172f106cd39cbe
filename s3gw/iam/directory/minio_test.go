package directory

import (
	"strings"
	"testing"
	"testing/synctest"

	"ashlar/placement/topology"
	"ashlar/s3gw/iam/session"
)

func TestWithholdingAnActionOfMinIOWaitsForTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		w.user(t, "ann")
		for statement, needsLevel6 := range map[string]bool{
			`"Effect":"Deny","Action":["s3:GetObject","s3:ForceDeleteBucket"]`: true,
			`"Action":"s3:listen*","Effect":"Deny"`:                            true,
			`"Effect":"Allow","NotAction":"s3:ListenBucketNotification"`:       true,
			`"Effect":"Allow","Action":"s3:ForceDeleteBucket"`:                 false,
			`"Effect":"Deny","Action":["*","s3:*","s3:List*","s3:*Bucket"]`:    false,
		} {
			text := `{"Statement":{` + statement + `,"Resource":"*"}}`
			for _, level := range []topology.Level{topology.Level5, topology.Level6} {
				w.one.maps = func() *topology.Map { return &topology.Map{Level: level} }
				for use, err := range map[string]error{
					"inline":  w.one.PutInline(ctx, w.home, User, "ann", "limit", text),
					"managed": w.one.CheckManaged(text),
					"session": w.one.Scope(ctx, w.home, &session.Claims{}, text, nil),
				} {
					waits := needsLevel6 && level == topology.Level5
					if waits != (err != nil) || waits && !strings.Contains(err.Error(), "feature level 6") {
						t.Errorf("%s, %s, level %d: %v", statement, use, level, err)
					}
				}
			}
		}
		const withRulesOfMinIO = `{"Version":"MinIO","Statement":[{"Effect":"Deny","Action":"s3:ForceDeleteBucket","Resource":"*"}]}`
		w.one.maps = func() *topology.Map { return &topology.Map{Level: topology.Level5} }
		if err := w.one.CheckManaged(withRulesOfMinIO); err != nil {
			t.Errorf("version 5 reads every action in a policy with MinIO's rules: %v", err)
		}
	})
}
