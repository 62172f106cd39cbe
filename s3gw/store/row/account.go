package row

// KindUsage is the first byte of the rows of package s3gw/internal/limits/usage.
const KindUsage = 'U'

// CreationsKey is the key of a counter on shard 0 that exists until a tenant is deleted. Each new
// bucket requires it and adds to it, so a deletion and a new bucket cannot both commit.
func CreationsKey(tenantID string) []byte { return append([]byte{KindIdentity, 'c'}, tenantID...) }
