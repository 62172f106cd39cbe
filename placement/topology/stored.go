package topology

import "strings"

// StoredFormats is a set of formats in the metadata that an older release would misread. The map
// has each from before it is first written, and never loses it, so such a release gets no map.
type StoredFormats uint32

// The stored formats. The numbers are sent between services, so only append.
const (
	// StoresRangeSplits: a bucket's partitions have split by key range, or several at once.
	StoresRangeSplits StoredFormats = 1 << iota
	// StoresAccounts: an account was created at run time.
	StoresAccounts
	// StoresSignOnUsers: a user has signed on through an identity provider.
	StoresSignOnUsers
	// StoresMinIOPolicies: a policy has MinIO's rules.
	StoresMinIOPolicies
	// StoresFallbackKeys: a secret is sealed without a keyring.
	StoresFallbackKeys
	// StoresAuditedBuckets: the object requests of a bucket must be recorded.
	StoresAuditedBuckets
	// StoresSitePair: the cluster is or was one of two sites, so it may have to reject or log writes.
	StoresSitePair
	// StoresCompression: a bucket compresses its objects, or has done so.
	StoresCompression
	// StoresSpreadUsage: the request counts of usage reports can be on any shard.
	StoresSpreadUsage
	// StoresMerges: an empty partition of a bucket has merged into another.
	StoresMerges
	// StoresHiddenNames: the journal and the record headers on the data disks may be encrypted.
	StoresHiddenNames
	// StoresRateLimits: the operator has set a rate limit at run time.
	StoresRateLimits
)

// storedFormats says who must understand each format. Gateways must understand all.
var storedFormats = []struct {
	format   StoredFormats
	name     string
	level    Level
	forHosts bool
}{
	{StoresRangeSplits, "partitions that split by key range or in parallel", Level4, true},
	{StoresAccounts, "accounts", Level4, false},
	{StoresSignOnUsers, "users of single sign-on", Level4, false},
	{StoresMinIOPolicies, "policies with MinIO's rules", Level4, false},
	{StoresFallbackKeys, "secrets that are sealed without a keyring", Level4, false},
	{StoresAuditedBuckets, "buckets whose requests are audited", Level4, false},
	{StoresSitePair, "a pair of sites", Level5, true},
	{StoresCompression, "buckets with compression", Level5, true},
	{StoresSpreadUsage, "usage counts on several shards", Level5, false},
	{StoresMerges, "partitions that have merged", Level5, true},
	{StoresHiddenNames, "encrypted names on the data disks", Level7, true},
	{StoresRateLimits, "rate limits", Level7, false},
}

// String names the formats for people.
func (s StoredFormats) String() string {
	var names []string
	for _, f := range storedFormats {
		if s&f.format != 0 {
			names = append(names, f.name)
		}
	}
	return strings.Join(names, ", ")
}

// HostLevelMin returns the level that a host needs for these formats.
func (s StoredFormats) HostLevelMin() Level {
	level := Level1
	for _, f := range storedFormats {
		if s&f.format != 0 && f.forHosts {
			level = max(level, f.level)
		}
	}
	return level
}

// GatewayLevelMin returns the level that a gateway needs for these formats.
func (s StoredFormats) GatewayLevelMin() Level {
	level := Level1
	for _, f := range storedFormats {
		if s&f.format != 0 {
			level = max(level, f.level)
		}
	}
	return level
}
