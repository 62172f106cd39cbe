package health

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestGatewayAndBackupCodes(t *testing.T) {
	m := cluster(t, 3, 2, 4, testCode)
	cert := func(life, left time.Duration) Term { return Term{noon.Add(left - life), noon.Add(left)} }
	for name, test := range map[string]struct {
		change func(g2 *GatewayReport, b *Backups)
		want   string
	}{
		"alike":         {func(*GatewayReport, *Backups) {}, ""},
		"older release": {func(g *GatewayReport, _ *Backups) { *g = GatewayReport{} }, ""},
		"keyrings": {func(g *GatewayReport, _ *Backups) { g.Keyring, g.KeyNames = "digest2", "sse-s3 a, sse-s3 b" },
			"KEYRINGS_DIFFER warning Gateways have different keyrings: one on g1 (sse-s3 a); one on g2 (sse-s3 a, sse-s3 b)."},
		"waiting": {func(g *GatewayReport, _ *Backups) { g.Waiting = "g3 lacks it" },
			"KEYRINGS_DIFFER notice A new encryption key is not in use yet: g3 lacks it."},
		"root keys": {func(g *GatewayReport, _ *Backups) { g.RootKey = "digest3" },
			"ROOT_KEYS_DIFFER warning Gateways have 2 different root keys: one on g1; one on g2."},
		"problem": {func(g *GatewayReport, _ *Backups) { g.Problem = "line 3" }, "SECRET_FILE_PROBLEM warning Gateway g2: line 3."},
		"split": {func(g *GatewayReport, _ *Backups) { g.StalledPartition = "bucket b: no leader" },
			"SPLIT_STALLED warning A split or move of a partition makes no progress: bucket b: no leader."},
		"job": {func(g *GatewayReport, _ *Backups) { g.FailingJob = "lifecycle: shard 3: no leader" },
			"JOB_FAILING notice A background job of gateway g2 keeps failing: lifecycle: shard 3: no leader."},
		"provision file": {func(g *GatewayReport, _ *Backups) { g.Provisioning = "line 3: unknown key" },
			"PROVISION_FAILED warning g2 serves, but has not applied its provision file: line 3: unknown key."},
		"standby": {func(g *GatewayReport, _ *Backups) { g.Site.Behind = "it was never complete" },
			"SITE_BEHIND warning The standby site is behind: it was never complete."},
		"conflicts": {func(g *GatewayReport, _ *Backups) { g.Site.Conflicts = true },
			"SITE_CONFLICTS warning Both sites have accepted changes that conflict."},
		"events": {func(g *GatewayReport, _ *Backups) { g.Queues.EventsBehind = "target lake" },
			"EVENTS_BEHIND warning Events wait for their target: target lake."},
		"overload": {func(g *GatewayReport, _ *Backups) { g.Queues.Overload = "since noon" },
			"OVERLOADED warning Gateway g2 has had too little memory or time for all requests since noon."},
		"full queue": {func(g *GatewayReport, _ *Backups) { g.Queues.EventsFull = "target lake" },
			"EVENT_QUEUE_FULL warning An event queue is full, so the changes that fill it get 503: target lake."},
		"replication": {func(g *GatewayReport, _ *Backups) { g.Queues.ReplicationBehind = "bucket b" },
			"REPLICATION_BEHIND warning Bucket replication is behind: bucket b."},
		"renewal is due":     {func(g *GatewayReport, _ *Backups) { g.HTTPS = cert(90*testDay, 29*testDay) }, ""},
		"short-lived":        {func(g *GatewayReport, _ *Backups) { g.HTTPS = cert(6*testDay, 2*testDay) }, ""},
		"renewal has failed": {func(g *GatewayReport, _ *Backups) { g.HTTPS = cert(90*testDay, 20*testDay) }, "HTTPS_CERTIFICATE_ENDS warning The HTTPS certificate of gateway g2 expires on 2026-03-21."},
		"expired":            {func(g *GatewayReport, _ *Backups) { g.HTTPS = cert(90*testDay, -testDay) }, "HTTPS_CERTIFICATE_ENDS warning The HTTPS certificate of gateway g2 expired on 2026-02-28."},
		"new cluster":        {func(_ *GatewayReport, b *Backups) { b.Since = noon.Add(-testDay) }, ""},
		"never backed up":    {func(_ *GatewayReport, b *Backups) { b.Since = noon.Add(-3 * testDay) }, "BACKUP_OLD warning No metadata backup has been recorded since 2026-02-26."},
		"recent backup": {func(_ *GatewayReport, b *Backups) {
			*b = Backups{Since: noon.Add(-9 * testDay), Last: noon.Add(-testDay)}
		}, ""},
		"old backup":    {func(_ *GatewayReport, b *Backups) { b.Last = noon.Add(-3 * testDay) }, "BACKUP_OLD warning The newest metadata backup is from 2026-02-26 12:00:00 UTC."},
		"weekly backup": {func(_ *GatewayReport, b *Backups) { *b = Backups{Last: noon.Add(-3 * testDay), MaxAge: 8 * testDay} }, ""},
	} {
		f := served(m, "2.1")
		gateways := f.Services[len(f.Services)-2:]
		for i := range gateways {
			gateways[i].Gateway = GatewayReport{Keyring: "digest0", RootKey: "digest1", KeyNames: "sse-s3 a"}
		}
		test.change(&gateways[1].Gateway, &f.Backups)
		st := Judge(m, f)
		var got []string
		for _, c := range st.Codes {
			got = append(got, c.Code+" "+string(c.Severity())+" "+c.Summary)
		}
		want := Healthy
		if name == "problem" || name == "root keys" || name == "full queue" {
			want = Degraded
		}
		if strings.Join(got, "\n") != test.want || st.Verdict != want {
			t.Errorf("%s: %s %q, want %q", name, st.Verdict, got, test.want)
		}
		if b, err := json.Marshal(st); err != nil || strings.Contains(string(b), "digest") {
			t.Errorf("%s: the status shows a digest: %s %v", name, b, err)
		}
	}
}
