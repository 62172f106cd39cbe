package iamsync

import "time"

// State is what a caller wants. Whatever it omits stays as it is.
type State struct {
	Policies      []Policy
	Groups, Users []Principal
	// Concurrent says that other runs may apply the same state at the same time. An entity that
	// appears after the planning is then taken to be the wanted one.
	Concurrent bool
	// Actions are those outside IAM that the caller needs until the end of the run.
	Actions []string
}

// Declaration is what policies, groups and users have in common.
type Declaration struct {
	Name string
	// Path is empty for the one that it has, or else for IAM's default.
	Path   string
	Remove bool
	// Mark is given to a new entity. With Remark, an existing one gets it too.
	Mark   Mark
	Remark bool
}

// Policy is a managed policy.
type Policy struct {
	Declaration
	// Document is empty to keep that of an existing policy.
	Document string
}

// Principal is a user or group.
type Principal struct {
	Declaration
	// Policies and Groups replace all that it has, unless they are nil.
	Policies, Groups []string
	Inline           []InlineSet
	// Boundary points to a policy, or to "" for none.
	Boundary *string
	Keys     []Key

	// Suspension names an inline policy that denies the user everything from before the first change
	// of its permissions until after the last. Without it, old and new policies both apply in between.
	Suspension string
	// Suspended keeps that policy in place after the run.
	Suspended bool
}

// InlineSet is some inline policies, which one step changes.
type InlineSet struct {
	// Field names the step's Change.
	Field string
	// Documents are by name. An empty one deletes the policy.
	Documents map[string]string
}

// Key is an access key. Nil keeps a value of an existing key.
type Key struct {
	ID string
	// Secret may be empty if the key exists, and only its status changes.
	Secret   string
	Remove   bool
	Inactive *bool
	Policy   *string
	Expires  *time.Time

	// Origin is given to a key that is created or replaced. With Remark, any other gets it too.
	Origin string
	Remark bool
	// PausedOrigin, if set, has an outdated key deactivated with this origin until it is replaced.
	PausedOrigin string
	// From names another user who has the key now, and loses it.
	From string
	// KeepUntil has the gateway keep the secret and the other values that a replacement overwrites.
	KeepUntil time.Time
	// Restore brings back what was kept until KeepUntil, in place of Secret, Policy and Expires.
	Restore bool
}
