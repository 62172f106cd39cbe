package topology

import "strings"

// StoredFormats is a set of formats in the metadata. The map has each from before it is first written,
// and never loses it, so a release that would misread one gets no map.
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

// storedNames is in the order of the formats.
var storedNames = []string{
	"partitions that split by key range or in parallel",
	"accounts",
	"users of single sign-on",
	"policies with MinIO's rules",
	"secrets that are sealed without a keyring",
	"buckets whose requests are audited",
	"a pair of sites",
	"buckets with compression",
	"usage counts on several shards",
	"partitions that have merged",
	"encrypted names on the data disks",
	"rate limits",
}

// String names the formats for people.
func (s StoredFormats) String() string {
	var names []string
	for i, name := range storedNames {
		if s&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// OfThisRelease returns those of the formats that the previous release would misread.
func (s StoredFormats) OfThisRelease() StoredFormats {
	return s & (StoresHiddenNames | StoresRateLimits)
}

// LevelMin returns the level that a gateway or a placement member needs for these formats.
func (s StoredFormats) LevelMin() Level {
	if s.OfThisRelease() != 0 {
		return Level7
	}
	return LevelMin
}

// HostLevelMin returns the level that a host needs for these formats.
func (s StoredFormats) HostLevelMin() Level { return (s &^ StoresRateLimits).LevelMin() }
