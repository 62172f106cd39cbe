package s3gw

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// A failure of the store only delays a stream. The loss of the permission ends it, also if that returns.
func TestAGuardEndsAStreamOnlyForARejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		setPolicy := func(effect string) {
			doc := policyOfStatements(`{"Effect":"` + effect + `","Principal":"*","Action":"s3:ListBucket",` + bucketAndObjects + `}`)
			if err := m.PutSetting(t.Context(), "bucket", settingPolicy, []byte(doc)); err != nil {
				t.Fatal(err)
			}
		}
		setFailure := func(err error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.fail = err
		}
		if err := m.CreateBucket(t.Context(), testAccount, "bucket", testRegion); err != nil {
			t.Fatal(err)
		}
		c := &call{
			s: New(Options{Backend: m, Credentials: keyring{}, Region: testRegion}), r: httptest.NewRequest("GET", "/bucket", nil), ctx: t.Context(),
			auth: &sigv4.Auth{}, bucket: "bucket", route: &routes[slices.IndexFunc(routes[:], func(r route) bool { return r.op == "ListObjects" })],
		}
		setPolicy("Allow")
		g := c.guard()
		expect := func(when string, passes, runs bool) {
			t.Helper()
			time.Sleep(guardEvery)
			synctest.Wait()
			running := context.Cause(c.ctx) == nil
			if _, err := g.check(); (err == nil) != passes || running != runs {
				t.Errorf("%s: the check returns %v; the stream runs: %v", when, err, running)
			}
		}
		expect("while it is allowed", true, true)
		setFailure(errors.New("an internal error"))
		expect("while the store fails", false, true)
		setFailure(nil)
		expect("when it is back", true, true)
		setPolicy("Deny")
		expect("after a denial", false, false)
		setPolicy("Allow")
		expect("when it is allowed again", false, false)
		if rejection := g.stop(); rejection == nil || rejection.Code != s3.AccessDenied || c.ctx.Err() != nil {
			t.Errorf("the rejection is %v, and the context of the call has ended by %v", rejection, c.ctx.Err())
		}
		if rejection := c.guard().stop(); rejection != nil {
			t.Errorf("a stream that ends by itself is rejected with %v", rejection)
		}
	})
}
