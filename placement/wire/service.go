package wire

import (
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// Terms returns the validity of the certificate and of the CA that signed it. It reads no file, so it
// shows a renewal only after a connection or Keep has loaded that.
func (id *Identity) Terms() (certificate, ca health.Term) {
	if id == nil {
		return certificate, ca
	}
	h := id.held.Load()
	if c := h.signer; c != nil {
		ca = health.Term{From: c.NotBefore, Until: c.NotAfter}
	}
	return health.Term{From: h.pair.Leaf.NotBefore, Until: h.pair.Leaf.NotAfter}, ca
}

// Ends returns when the certificate and the CA that signed it expire, as Terms does.
func (id *Identity) Ends() (certificate, ca time.Time) {
	c, a := id.Terms()
	return c.Until, a.Until
}

// FromService encodes what a service reports about itself.
func FromService(s health.Service) *Service {
	return &Service{Role: s.Role, Name: s.Name, Version: s.Version, Certificate: fromTerm(s.Certificate), Authority: fromTerm(s.Authority), TlsOptional: s.TLSOptional,
		Gateway: fromGateway(s.Gateway), Level: uint32(s.Level), Machine: s.Machine, WaitsForSpace: s.WaitsForSpace,
		Kernel: s.Kernel, StateDrives: string(s.StateDrives)}
}

// ToService is the inverse of FromService. A service that says nothing is the zero one.
func ToService(w *Service) health.Service {
	return health.Service{Role: w.GetRole(), Name: w.GetName(), Version: w.GetVersion(), Certificate: toTerm(w.GetCertificate()), Authority: toTerm(w.GetAuthority()), TLSOptional: w.GetTlsOptional(),
		Gateway: toGateway(w.GetGateway()), Level: topology.Level(w.GetLevel()), Machine: w.GetMachine(), WaitsForSpace: w.GetWaitsForSpace(),
		Kernel: w.GetKernel(), StateDrives: topology.Drives(w.GetStateDrives())}
}

func fromGateway(g health.GatewayReport) *GatewayReport {
	if g == (health.GatewayReport{}) {
		return nil
	}
	valid := func(s string) string { return strings.ToValidUTF8(s, "?") } // or the watch could not be encoded
	return &GatewayReport{Keyring: g.Keyring, RootKey: g.RootKey, KeyNames: valid(g.KeyNames), Problem: valid(g.Problem), Waiting: valid(g.Waiting), Https: fromTerm(g.HTTPS),
		StalledPartition: valid(g.StalledPartition), FailingJob: valid(g.FailingJob), KeyringMismatch: valid(g.KeyringMismatch),
		MissingShardBucket: valid(g.MissingShard.Bucket), MissingShard: uint32(g.MissingShard.Shard), Provisioning: valid(g.Provisioning),
		SiteBehind: valid(g.Site.Behind), SiteConflicts: g.Site.Conflicts, SiteStandby: g.Site.Standby,
		SiteNoPrimary: valid(g.Site.NoPrimary), SiteNotReady: valid(g.Site.NotReady), SiteNotJoined: g.Site.NotJoined,
		SealsDiskKeys: g.SealsDiskKeys, DiskKeysProblem: valid(g.DiskKeysProblem),
		EventQueueFull: valid(g.Queues.EventsFull), EventsBehind: valid(g.Queues.EventsBehind), ReplicationBehind: valid(g.Queues.ReplicationBehind),
		Overload: valid(g.Queues.Overload)}
}

func toGateway(w *GatewayReport) health.GatewayReport {
	return health.GatewayReport{Keyring: w.GetKeyring(), RootKey: w.GetRootKey(), KeyNames: w.GetKeyNames(), Problem: w.GetProblem(), Waiting: w.GetWaiting(), HTTPS: toTerm(w.GetHttps()),
		StalledPartition: w.GetStalledPartition(), FailingJob: w.GetFailingJob(), KeyringMismatch: w.GetKeyringMismatch(), Provisioning: w.GetProvisioning(),
		SealsDiskKeys: w.GetSealsDiskKeys(), DiskKeysProblem: w.GetDiskKeysProblem(),
		Queues:       health.QueueReport{EventsFull: w.GetEventQueueFull(), EventsBehind: w.GetEventsBehind(), ReplicationBehind: w.GetReplicationBehind(), Overload: w.GetOverload()},
		MissingShard: health.BucketShard{Bucket: w.GetMissingShardBucket(), Shard: ashlar.ShardID(w.GetMissingShard())},
		Site: health.SiteReport{Behind: w.GetSiteBehind(), Conflicts: w.GetSiteConflicts(), Standby: w.GetSiteStandby(),
			NoPrimary: w.GetSiteNoPrimary(), NotReady: w.GetSiteNotReady(), NotJoined: w.GetSiteNotJoined()}}
}

func fromTerm(t health.Term) *Term {
	if t.Until.IsZero() {
		return nil
	}
	return &Term{FromUnixNanos: nanos(t.From), UntilUnixNanos: nanos(t.Until)}
}

func toTerm(w *Term) health.Term {
	return health.Term{From: Time(w.GetFromUnixNanos()), Until: Time(w.GetUntilUnixNanos())}
}

// ToUnreachable returns the hosts that a service cannot reach.
func ToUnreachable(w *Service) []ashlar.HostID {
	return Numbers[ashlar.HostID](w.GetUnreachableHosts())
}
