package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// GatewayReport is what a gateway reports about its secrets and its work. It is zero for other services.
type GatewayReport struct {
	// Keyring and RootKey are digests. They are only compared, and appear in no status.
	Keyring, RootKey string
	// KeyNames lists the keys of the keyring.
	KeyNames string
	// Problem says what is wrong with the files, Waiting why a new key is not in use yet.
	Problem, Waiting string
	// HTTPS is the validity of the certificate for S3 clients; zero without one.
	HTTPS Term
	// StalledPartition names a split or move that keeps failing, and the cause.
	StalledPartition string
	// FailingJob names another background job that keeps failing, and the cause.
	FailingJob string
	// KeyringMismatch says why its keys are not the cluster's. It is then not ready, and rejects
	// writes.
	KeyringMismatch string
	// MissingShard is zero unless a bucket has a shard that the gateway's map lacks.
	MissingShard BucketShard
	// Provisioning says why the gateway's container has not applied its provision file.
	Provisioning string
	// Site is zero unless the cluster is a standby site, or one of two sites that need attention.
	Site SiteReport
	// SealsDiskKeys says that it has keys, and keeps topology.DiskKeys current. DiskKeysProblem says why that fails.
	SealsDiskKeys   bool
	DiskKeysProblem string
	// Queues is zero while all targets keep up, and for version 6.
	Queues QueueReport
}

// BucketShard is a metadata shard, and a bucket that has a partition on it.
type BucketShard struct {
	Bucket string
	Shard  ashlar.ShardID
}

// missingShard returns a shard that a bucket needs and the map lacks, or the zero value. A gateway's
// own map may be behind, so its report alone proves nothing.
func (f Facts) missingShard(m *topology.Map) BucketShard {
	for _, s := range f.Services {
		if missing := s.Gateway.MissingShard; m.Formed() && int(missing.Shard) >= len(m.Shards) {
			return missing
		}
	}
	return BucketShard{}
}

// Gateway is a gateway that is online. Fields are only ever added.
type Gateway struct {
	Name string `json:"name"`
	// ReportsKeys is false until it has read its keyring.
	ReportsKeys  bool      `json:"reports_keys"`
	Keys         string    `json:"keys,omitempty"`
	HTTPSExpires time.Time `json:"https_expires,omitzero"`
	// KeyringMismatch: it is not ready, because its keys are not the cluster's.
	KeyringMismatch bool `json:"keyring_mismatch,omitempty"`
}

// gatewaysOf returns the gateways, by name.
func gatewaysOf(all []Service) []Service {
	gateways := slices.DeleteFunc(slices.Clone(all), func(s Service) bool { return s.Role != "gateway" })
	slices.SortStableFunc(gateways, func(a, b Service) int { return cmp.Compare(a.Name, b.Name) })
	return gateways
}

func gateways(all []Service) (list []Gateway) {
	for _, s := range gatewaysOf(all) {
		list = append(list, Gateway{Name: s.Name, ReportsKeys: s.Gateway.Keyring != "", Keys: s.Gateway.KeyNames, HTTPSExpires: s.Gateway.HTTPS.Until,
			KeyringMismatch: s.Gateway.KeyringMismatch != ""})
	}
	return list
}

// noGatewayHasKeys reports whether there are gateways, and all have the wrong keyring.
func (st Status) noGatewayHasKeys() bool {
	return len(st.Gateways) > 0 && !slices.ContainsFunc(st.Gateways, func(g Gateway) bool { return !g.KeyringMismatch })
}

// noGateway raises that all gateways are offline. It makes the cluster DEGRADED and not UNAVAILABLE, which would
// hide AT RISK and tell commands and the other site that data may be missing.
func (r *raiser) noGateway() {
	if r.m.GatewaysOffline && r.st.Formed && r.f.Heard && len(r.st.Gateways) == 0 {
		r.add(NoGateway, "", "start ashlar-gateway on the servers that serve S3; if it fails or already runs, see journalctl -u ashlar-gateway",
			"No gateway is online: for more than a minute, all have been stopped or unable to reach the placement quorum.")
	}
}

// keyrings raises the gateways that do not serve because of their keyring.
func (r *raiser) keyrings() {
	wrong := slices.DeleteFunc(gatewaysOf(r.f.Services), func(s Service) bool { return s.Gateway.KeyringMismatch == "" })
	each(r, KeyringMismatch, wrong, func(s Service) {
		r.add(KeyringMismatch, s.String(), "run ashlar keyring recover on "+s.Name+", or add the cluster's keys to keyring-file there, and save any line that you replace; ashlar keyring status shows what needs each key; "+
			"if a key is lost permanently, ashlar keyring forget --accept-lost-key KEY", "Gateway %s is not ready and rejects writes: %s.", s.Name, oneLine(s.Gateway.KeyringMismatch))
	})
}

// diskKeys raises that the data disks lack keys which a recovery would need. During an upgrade, they get
// them only once all services can use them.
func (r *raiser) diskKeys() {
	all := slices.DeleteFunc(gatewaysOf(r.f.Services), func(s Service) bool { return !s.Gateway.SealsDiskKeys || s.Gateway.KeyringMismatch != "" })
	older := slices.ContainsFunc(r.f.Services, func(s Service) bool { return s.Level < topology.Level7 })
	if i := slices.IndexFunc(all, func(s Service) bool { return s.Gateway.DiskKeysProblem != "" }); i >= 0 {
		r.add(KeysNotOnDisks, "", "correct the cause, and keep the keyring and the previous root secret until then",
			"The data disks lack the current keys of gateway %s: %s.", all[i].Name, oneLine(all[i].Gateway.DiskKeysProblem))
	} else if len(all) > 0 && !older && r.m.Formed() && r.m.Keys.Stored == 0 {
		r.add(KeysNotOnDisks, "", "start the hosts and placement members that are offline, or else wait a few seconds",
			"The data disks do not have the sealed keys yet, so a recovery would need a copy of the keyring.")
	}
}

// gateways raises the differences between the gateways' secrets, and their expiring certificates.
func (r *raiser) gateways() {
	all := slices.DeleteFunc(gatewaysOf(r.f.Services), func(s Service) bool { return s.Gateway.Keyring == "" })
	having := func(is func(GatewayReport) bool) []Service {
		return slices.DeleteFunc(slices.Clone(all), func(s Service) bool { return !is(s.Gateway) })
	}
	each(r, SecretFileProblem, having(func(g GatewayReport) bool { return g.Problem != "" && g.Problem != g.KeyringMismatch }), func(s Service) {
		r.add(SecretFileProblem, s.String(), "restore what the file on "+s.Name+" lacks, and save any line that you replace; ashlar keyring status shows what needs each key", "Gateway %s: %s.", s.Name, oneLine(s.Gateway.Problem))
	})
	waiting := having(func(g GatewayReport) bool { return g.Waiting != "" })
	if groups := groupBy(all, func(g GatewayReport) string { return g.Keyring }); len(groups) > 1 {
		r.add(KeyringsDiffer, "", "add the missing keys to each keyring-file, and save any line that you replace; ashlar keyring status shows the differences", "Gateways have different keyrings: %s.",
			describe(groups, func(g GatewayReport) string { return " (" + oneLine(g.KeyNames) + ")" }))
	} else if len(waiting) > 0 {
		r.add(KeyringsDiffer, "", "ashlar keyring status", "A new encryption key is not in use yet: %s.", oneLine(waiting[0].Gateway.Waiting))
		r.note()
	}
	if groups := groupBy(all, func(g GatewayReport) string { return g.RootKey }); len(groups) > 1 {
		r.add(RootKeysDiffer, "", "give all gateways the same root-access-key and root-secret-file", "Gateways have %d different root keys: %s.",
			len(groups), describe(groups, func(GatewayReport) string { return "" }))
	}
	each(r, HTTPSCertificateEnds, having(func(g GatewayReport) bool { return g.HTTPS.overdue(r.f.Now) }), func(s Service) {
		verb := "expires"
		if s.Gateway.HTTPS.Until.Before(r.f.Now) {
			verb = "expired"
		}
		r.add(HTTPSCertificateEnds, s.String(), "renew tls-cert-file and tls-key-file on "+s.Name+"; the gateway needs no restart, unless one of them is a systemd credential",
			"The HTTPS certificate of %s %s on %s.", s, verb, dateOf(s.Gateway.HTTPS.Until))
	})
}

func (r *raiser) partitions() {
	for _, s := range gatewaysOf(r.f.Services) {
		if why := s.Gateway.StalledPartition; why != "" {
			r.add(SplitStalled, "", "ashlar partition list BUCKET", "A split or move of a partition makes no progress: %s.", oneLine(why))
			return
		}
	}
}

func (r *raiser) jobs() {
	for _, s := range gatewaysOf(r.f.Services) {
		if why := s.Gateway.FailingJob; why != "" {
			r.add(JobFailing, s.String(), "see the log of the gateway on "+s.Name, "A background job of gateway %s keeps failing: %s.", s.Name, oneLine(why))
			r.note()
			return
		}
	}
}

// provisioning names one container, because all usually have the same file.
func (r *raiser) provisioning() {
	for _, s := range gatewaysOf(r.f.Services) {
		if why := s.Gateway.Provisioning; why != "" {
			r.add(ProvisionFailed, s.String(), "correct the file of ASHLAR_PROVISION_FILE, or the chart's value provision, and restart the containers one at a time",
				"%s serves, but has not applied its provision file: %s.", s.Name, oneLine(why))
			return
		}
	}
}

// httpsNotice is the longest notice of an HTTPS certificate's expiry.
const httpsNotice = 21 * 24 * time.Hour

// overdue leaves ACME clients time: they renew when a third of the validity is left.
func (t Term) overdue(now time.Time) bool {
	return !t.Until.IsZero() && !now.IsZero() && t.Until.Sub(now) < min(t.Until.Sub(t.From)/4, httpsNotice)
}

// groupBy returns the gateways that agree, the largest group first.
func groupBy(all []Service, value func(GatewayReport) string) [][]Service {
	groups := map[string][]Service{}
	for _, s := range all {
		groups[value(s.Gateway)] = append(groups[value(s.Gateway)], s)
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b []Service) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a[0].Name, b[0].Name), cmp.Compare(value(a[0].Gateway), value(b[0].Gateway)))
	})
}

func describe(groups [][]Service, detail func(GatewayReport) string) string {
	var parts []string
	for _, group := range groups[:min(len(groups), perCodeMax)] {
		var names []string
		for _, s := range group {
			names = append(names, s.Name)
		}
		parts = append(parts, "one on "+list(names)+detail(group[0].Gateway))
	}
	return strings.Join(parts, "; ")
}
