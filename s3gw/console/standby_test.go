package console_test

import (
	"errors"
	"strings"
	"testing"

	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
)

func TestConsoleOfAStandby(t *testing.T) {
	s := newSiteForChanges(t)
	s.user("ann", allowAll)
	ctx, rows := t.Context(), s.store.Jobs()
	err := errors.Join(store.NewMirror(s.store, nil).Pair(ctx, "docs"),
		rows.Commit(ctx, 0, writegate.Gate{}.Replace(writegate.Closed, 1)), rows.Commit(ctx, 1, writegate.Gate{}.Replace(writegate.Closed, 1)))
	if err != nil {
		t.Fatal(err)
	}
	visitor := s.signIn("ROOT", rootSecret)
	for _, page := range []string{"/files", "/files?bucket=docs&versions", "/iam", "/keys?user=ann", "/buckets", "/bucket?bucket=docs", "/groups", "/policies", "/accounts"} {
		visitor.get(page).want(200)
	}
	visitor.get("/download"+object("kept")).want(200, "private")
	visitor.post("/share"+object("kept"), "valid=1h").want(200)
	for target, form := range changes {
		if strings.HasSuffix(target, "step=begin") { // the gateway's walk of all routes has the uploads
			continue
		}
		if r := visitor.post(target, form); !strings.Contains(r.Body.String(), "read-only standby") {
			t.Errorf("%s: %d %q", target, r.Code, r.all(`role="alert"[^>]*>([^<]*)`))
		}
	}
}
