package account

// The requests for rate limits:
//
//	GET  /?x-ashlar-limits                  a Line of Limit for each one
//	POST /?x-ashlar-limits=KIND&name=…&…    changes the rates that it names, and returns the Limit

// SubresourceLimits is the subresource of these requests.
const SubresourceLimits = "x-ashlar-limits"

// The kinds of what can have a limit.
const (
	KindAccount = "account"
	KindUser    = "user"
	KindRole    = "role"
	KindKey     = "key"
	KindBucket  = "bucket"
)

// Kinds returns all kinds.
func Kinds() []string { return []string{KindAccount, KindUser, KindRole, KindKey, KindBucket} }

// The query parameters of a change, besides ParameterRate.
const (
	// ParameterName is an ARN, NAME or ACCOUNT/NAME for a user or role, and otherwise a name or id.
	ParameterName     = "name"
	ParameterByteRate = "bytes-per-second"
)

// Limit is what each gateway allows an account, user, role, access key or bucket. A rate of 0 is none.
type Limit struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Account is the name of the account that it belongs to.
	Account           string  `json:"account"`
	RequestsPerSecond float64 `json:"requests_per_second"`
	BytesPerSecond    int64   `json:"bytes_per_second"`
}
