// Package risk names the risks of returning a bucket to a point in time.
//
// Package undelete rejects a plan that has a risk, unless the operator has accepted that one.
// The command `ashlar undelete --to` has a flag for each. Both take the names from here, so that a
// rejection always advises a flag that exists. The package does not know when a risk applies.
package risk

// A Risk is the name of the flag that accepts it.
type Risk string

// The help of `ashlar undelete` describes each risk.
const (
	UnprovenDeletes     Risk = "accept-unproven-deletes"
	YoungerBucket       Risk = "accept-younger-bucket"
	Expiry              Risk = "accept-expiry"
	OlderGateways       Risk = "accept-older-gateways"
	LackOfSpace         Risk = "accept-lack-of-space"
	NonemptyDestination Risk = "accept-nonempty-destination"
)

// Flag returns the flag as it is typed.
func (r Risk) Flag() string { return "--" + string(r) }
