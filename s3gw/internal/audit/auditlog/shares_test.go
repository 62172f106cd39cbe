package auditlog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store/row"
)

// send makes a change with a record of a little more than 1 KB. It reports false if the log rejects it.
func (g *gateway) send(account, actor, action string) bool {
	c, err := g.Admit(audit.Record{Account: account, Actor: "arn:aws:iam::" + account + ":" + actor, Action: action, Resource: strings.Repeat("r", 1000)})
	if err != nil {
		if s3.Classify(err).Code != s3.SlowDown {
			g.w.Fatal(err)
		}
		return false
	}
	if !strings.HasPrefix(action, "sts:") {
		g.w.must(g.View(meta.Options{}, c).Commit(g.w.Context(), 0, &meta.Txn{Puts: []meta.Put{{Key: row.BucketKey("b"), Value: []byte{1}}}}))
	}
	g.Finish(g.w.Context(), c, audit.OK)
	return true
}

const floodMax = 100

// flood returns how many requests were accepted. A %d in actor becomes the number of the request.
func (g *gateway) flood(account, actor, action string) (n int) {
	for n < floodMax && g.send(account, strings.Replace(actor, "%d", fmt.Sprint(n), 1), action) {
		n++
	}
	return n
}

func TestSharesLimitOnlyTheirHolders(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway()
		g.ShareBytes = 44_000
		const user, account = 20, 40
		accepted := 0
		for _, c := range []struct {
			why, account, actor, action string
			want                        int
		}{
			{"a user", "1", "user/ann", "s3:PutBucketPolicy", user},
			{"with another action", "1", "user/ann", "iam:CreateUser", 0},
			{"it can still revoke, but not without end", "1", "user/ann", "iam:DeleteAccessKey", user},
			{"and sign in", "1", "user/ann", "sts:GetSessionToken", user},
			{"another user", "1", "user/bob", "s3:PutBucketPolicy", user},
			{"the account's share is used up", "1", "user/eve", "s3:PutBucketPolicy", 0},
			{"but not that of its root", "1", "root", "s3:PutBucketPolicy", user},
			{"the sessions of a role", "2", "assumed-role/r/s%d", "s3:PutBucketPolicy", user},
			{"new users", "3", "user/u%d", "s3:PutBucketPolicy", account},
			{"a user of the operator", "operator", "user/ann", "s3:PutBucketPolicy", user},
			{"its other users", "operator", "user/u%d", "s3:PutBucketPolicy", floodMax},
			{"the operator", "operator", "root", "s3:PutBucketPolicy", floodMax},
		} {
			n := g.flood(c.account, c.actor, c.action)
			accepted += n
			if n < c.want-1 || n > c.want+1 {
				w.Errorf("%s: %d requests were accepted, want about %d", c.why, n, c.want)
			}
		}
		time.Sleep(time.Hour)
		if !g.send("1", "user/ann", "s3:PutBucketPolicy") {
			w.Error("a share does not refill")
		}
		if r := g.intact(); r.resources[strings.Repeat("r", 1000)] != accepted+1 || r.Lost != 0 {
			w.Errorf("%d requests were accepted; the log has %d records, and %d are lost", accepted+1, r.Records, r.Lost)
		}
	})
}

func TestSignInsBeyondTheShareAreCounted(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway()
		g.ShareBytes = 10_000
		for _, actor := range append(strings.Fields(strings.Repeat("ann ", 200)), "bob") {
			ctx, c := w.Context(), g.Begin(audit.Record{Account: "1", Actor: actor, Action: "console:SignIn", Resource: actor})
			g.Finish(ctx, c, audit.OK)
		}
		time.Sleep(2 * lossEvery)
		if r := g.intact(); r.Lost < 100 || r.resources["ann"]+int(r.Lost) != 200 || r.resources["bob"] != 1 {
			w.Errorf("recorded %v, lost %d", r.resources, r.Lost)
		}
	})
}

func TestTenantsWaitWhileRecordsCannotLeave(t *testing.T) {
	inWorld(t, func(w *world) {
		w.bucketDown.Store(true)
		g := w.gateway()
		for range 8 {
			g.flood("operator", "root", "s3:PutBucketPolicy")
		}
		time.Sleep(time.Minute)
		if g.send("1", "user/ann", "s3:PutBucketPolicy") || !g.send("1", "root", "iam:PutRolePolicy") || !g.send("operator", "user/ann", "s3:PutBucketPolicy") {
			w.Error("want only the ordinary changes of a tenant's users rejected")
		}
		for _, action := range []string{"iam:DeleteAccessKey", "s3:DeleteBucket", "s3:PutPublicAccessBlock"} {
			if !g.send("1", "user/ann", action) {
				w.Errorf("%s is rejected", action)
			}
		}
		w.bucketDown.Store(false)
		w.pacer.Idle(time.Hour)
		if !g.send("1", "user/ann", "s3:PutBucketPolicy") || g.intact().First != 1 {
			w.Errorf("afterwards, a tenant is rejected, or the log begins at %d", g.intact().First)
		}
	})
}

func TestAFullTargetQueueSlowsTenants(t *testing.T) {
	inWorld(t, func(w *world) {
		g := w.gateway()
		notifies := func(targets ...string) {
			w.must(g.ChangeSettings(w.Context(), nil, func(s *audit.Settings) error { s.Notify = targets; return nil }))
			time.Sleep(2 * pollEvery)
		}
		g.SetMax(5)
		notifies("siem")
		g.changes(5)
		time.Sleep(2 * pollEvery)
		if g.send("1", "user/ann", "s3:PutBucketPolicy") || !g.send("1", "user/ann", "iam:DeleteAccessKey") || !g.send("operator", "user/ann", "s3:PutBucketPolicy") {
			w.Error("want only the tenant's change rejected")
		}
		notifies()
		if !g.send("1", "user/ann", "s3:PutBucketPolicy") {
			w.Error("a former target slows tenants")
		}
	})
}
