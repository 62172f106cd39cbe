package health

import (
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// HEALTHY needs every bucket to work through every gateway, although all pieces and replicas are there.
func TestGatewaysLowerTheStatus(t *testing.T) {
	const lacks = "its keyring lacks sse-s3 new"
	mismatch := GatewayReport{Keyring: "k", Problem: lacks, KeyringMismatch: lacks}
	for name, c := range map[string]struct {
		change func(m *topology.Map, f *Facts)
		want   Verdict
		says   string
	}{
		"a shard that the map lacks": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway.MissingShard = BucketShard{"photos", 8} },
			Unavailable, "SHARDS_MISSING  Bucket photos has a partition on metadata shard 8"},
		"a shard that the gateway does not know yet": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway.MissingShard = BucketShard{"photos", 7} },
			Healthy, ""},
		"an unfinished recovery": {func(m *topology.Map, _ *Facts) {
			m.Restore.Unfinished = topology.Unfinished{ID: ashlar.ID{1}, Server: "s1", WorkDir: "/w"}
		},
			Degraded, "run `ashlar recover --work-dir /w` again on s1"},
		"a standby": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway.Site.Standby = true },
			Healthy, "rejected: this site is a standby"},
		"a standby that is not ready": {func(_ *topology.Map, f *Facts) { f.Services[1].Gateway.Site.NotReady = "why" },
			Healthy, "! SITE_NOT_READY"},
		"no primary": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway.Site.NoPrimary = "why" },
			Degraded, "SITE_NO_PRIMARY"},
		"a site that was installed again": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway.Site.NotJoined = true },
			Degraded, "SITE_NOT_JOINED"},
		"no gateway": {func(m *topology.Map, f *Facts) { m.GatewaysOffline, f.Services = true, nil },
			Degraded, "Next:  start ashlar-gateway"},
		"a gateway that the map does not know to be back": {func(m *topology.Map, _ *Facts) { m.GatewaysOffline = true },
			Healthy, ""},
		"another keyring": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway = mismatch },
			Degraded, "KEYRING_MISMATCH  Gateway g1 is not ready"},
		"another keyring everywhere": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway, f.Services[1].Gateway = mismatch, mismatch },
			Unavailable, "rejected: no gateway has"},
		"another keyring beside lost objects": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway, f.Unreadable = mismatch, 1 },
			Unavailable, "Next:  run ashlar keyring recover"},
		"a problem with a file": {func(_ *topology.Map, f *Facts) { f.Services[0].Gateway.Problem = lacks },
			Degraded, "SECRET_FILE_PROBLEM"},
		"version 5 is rejected": {func(_ *topology.Map, f *Facts) { f.Rejected = []Service{{Role: "gateway", Name: "g3", Level: 5}} },
			Degraded, "Gateway g3 runs a release before version 6, and is rejected"},
		"version 6 is rejected": {func(m *topology.Map, f *Facts) {
			m.Stored, f.Rejected = topology.StoresAccounts|topology.StoresRateLimits, []Service{{Role: "gateway", Name: "g3", Level: 6}}
		},
			Degraded, "Gateway g3 runs version 6 and is rejected: the metadata has rate limits."},
	} {
		m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
		for _, name := range []string{"g1", "g2"} {
			f.Services = append(f.Services, Service{Role: "gateway", Name: name, Level: topology.CurrentLevel(), Gateway: GatewayReport{Keyring: "k"}})
		}
		c.change(m, &f)
		st := Judge(m, f)
		if text := rendered(t, st); st.Verdict != c.want || !strings.Contains(text, c.says) || st.raises(KeyringMismatch) && st.raises(SecretFileProblem) {
			t.Errorf("%s: want %s with %q\n%s", name, c.want, c.says, text)
		}
	}
}
