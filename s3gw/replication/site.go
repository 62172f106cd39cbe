package replication

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

// The routes of a pair of sites. GET /?x-ashlar-site returns a SiteStatus. GET
// /?x-ashlar-site-report=ACTION returns lines of SiteLine, and POST /?x-ashlar-site=ACTION a
// SiteStatus. The sites call each other with POST /?x-ashlar-site-peer.
const (
	SiteSubresource       = "x-ashlar-site"
	SiteReportSubresource = "x-ashlar-site-report"
	SitePeerSubresource   = "x-ashlar-site-peer"
)

// The actions of those routes, and their parameters.
const (
	SiteAdd       = "add"     // target, keep-deleted, overwrite-standby (optional)
	SitePromote   = "promote" // force, deletions, wait (optional); repeat it until the role is primary
	SiteRemove    = "remove"
	SiteChoose    = "choose"  // id
	SiteDismiss   = "dismiss" // id
	SiteVerify    = "verify"  // deep, repair
	SiteConflicts = "conflicts"
)

// What a promotion does with the deletions that the standby still delays.
const (
	DeletionsApply = "apply"
	DeletionsKeep  = "keep"
)

// KeepDeletedDefault is how long a new standby keeps deleted versions, unless SiteAdd says otherwise.
const KeepDeletedDefault = time.Hour

// Repaired is the Type of a Difference that was sent again.
const Repaired = "repaired"

// The roles of a site.
const (
	RolePrimary = "primary"
	RoleStandby = "standby"
	RoleNone    = "none"
)

// SiteStatus is what a site knows of its pair. Fields are only ever added.
type SiteStatus struct {
	Role string `json:"role"`
	// Peer is the replication target that leads to the other site. PeerRole is its role at Contact.
	Peer     string    `json:"peer,omitempty"`
	PeerRole string    `json:"peer_role,omitempty"`
	Contact  time.Time `json:"contact,omitzero"`
	// CompleteUpTo: the standby has every change that was acknowledged before. It is zero until the
	// standby has been complete once.
	CompleteUpTo time.Time `json:"complete_up_to,omitzero"`
	// Now is the gateway's time. Behind says that the health status has SITE_BEHIND.
	Now    time.Time `json:"now"`
	Behind bool      `json:"behind,omitempty"`
	// Activity is what the sites are doing beyond the ordinary, and Problem what stops them.
	Activity string `json:"activity,omitempty"`
	Problem  string `json:"problem,omitempty"`
	// NotReady says why a promotion would fail, or requests after it. Problem is then not empty either.
	// Warnings say what may lead to that.
	NotReady []string `json:"not_ready,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Backlog is nil while the standby keeps up, and if the primary has not counted it for a minute.
	Backlog *Backlog `json:"backlog,omitempty"`
	// Forced says that this primary may lack what the former one acknowledged from MissingSince on.
	Forced       bool      `json:"forced,omitempty"`
	MissingSince time.Time `json:"missing_since,omitzero"`
	// KeepDeletedSeconds is how long the standby keeps a version that the primary has deleted.
	KeepDeletedSeconds int64 `json:"keep_deleted_seconds"`
	Conflicts          bool  `json:"conflicts,omitempty"`
	// AskedKeepDeleted is a shorter delay that was set at the primary, such as "1h0m0s". It is not in force.
	AskedKeepDeleted string `json:"asked_keep_deleted,omitempty"`
	// Affected counts the versions or conflicts, in the response to SiteApplyDeletions or SiteDismissDeletions.
	Affected int64 `json:"affected,omitempty"`
	// AuditBuckets and KeptBuckets, the copies of deleted buckets, belong to this site alone.
	AuditBuckets []string `json:"audit_buckets,omitempty"`
	KeptBuckets  []string `json:"kept_buckets,omitempty"`
}

// SiteLine is a line of a report. The last one has End or Error.
type SiteLine struct {
	Conflict   *Conflict   `json:"conflict,omitempty"`
	Difference *Difference `json:"difference,omitempty"`
	Deletion   *Deletion   `json:"deletion,omitempty"`
	// Compared counts the identities, buckets and versions so far.
	Compared int64  `json:"compared,omitempty"`
	End      bool   `json:"end,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Difference is an identity, bucket or version on which two sites disagree.
type Difference struct {
	// Type is "only here", "only there", "differs" or Repaired.
	Type    string `json:"type"`
	Subject string `json:"subject"`
	Detail  string `json:"detail,omitempty"`
}

// The kinds of conflicts.
const (
	// ConflictWrite: both sites wrote a key. Both versions exist.
	ConflictWrite = "write"
	// ConflictDeletion: one site deleted a version permanently. It was kept.
	ConflictDeletion = "deletion"
	// ConflictLost: a former primary could not read a version that it had yet to send. Other describes it.
	ConflictLost = "lost"
	// ConflictAttributes: the sites gave a version other tags, grants or locks.
	ConflictAttributes = "attributes"
	// ConflictBucket and ConflictIdentity: a change of one site was not applied, or not fully.
	ConflictBucket   = "bucket"
	ConflictIdentity = "identity"
)

// Conflict is a change that two sites could not both keep in force.
type Conflict struct {
	ID    string    `json:"id"`
	Kind  string    `json:"kind"`
	Found time.Time `json:"found"`
	// Bucket and Key, or Name for an identity, say what it is about.
	Bucket string `json:"bucket,omitempty"`
	Key    string `json:"key,omitempty"`
	Name   string `json:"name,omitempty"`
	// Current is what prevailed, and Other what `--choose` puts into its place. Nil is a deletion.
	Current *ConflictVersion `json:"current,omitempty"`
	Other   *ConflictVersion `json:"other,omitempty"`
	// Conditional says that a write had If-None-Match or If-Match, which held only at its own site.
	Conditional bool   `json:"conditional,omitempty"`
	Detail      string `json:"detail,omitempty"`
	// Unseen says that the site which deleted the key may never have had Current, so no choice deletes that.
	Unseen bool `json:"unseen,omitempty"`
	// Withheld has the policies, memberships and grants of either site that are not in force, for people.
	Withheld []string `json:"withheld,omitempty"`
}

// Narrowed is the Detail of a conflict that has taken access away.
const Narrowed = "the sites gave other access; only what both allow applies, and what either denies"

// An entry of Conflict.Withheld begins with one of these.
const OfPrimary, OfFormerPrimary = "the primary's ", "the former primary's "

// Withheld describes those of two sites' values that differ from the one in force. "" is no value.
func Withheld(what, ours, theirs, inForce string) (list []string) {
	if ours != "" && ours != inForce {
		list = append(list, OfPrimary+what+": "+ours)
	}
	if theirs != "" && theirs != inForce {
		list = append(list, OfFormerPrimary+what+": "+theirs)
	}
	return list
}

// KeepWithheld adds what an earlier report of the same conflict has withheld, which is stored nowhere else.
func (c *Conflict) KeepWithheld(earlier []byte) {
	var was Conflict
	if json.Unmarshal(earlier, &was) != nil || was.Withheld == nil {
		return
	}
	added := slices.DeleteFunc(c.Withheld, func(text string) bool { return slices.Contains(was.Withheld, text) })
	c.Detail, c.Withheld = was.Detail, append(was.Withheld, added...)
}

// ConflictVersion is one side of a conflict.
type ConflictVersion struct {
	// ID is the version's id. Clients call it "null" if Null is set.
	ID           string            `json:"id"`
	Null         bool              `json:"null,omitempty"`
	Modified     time.Time         `json:"modified"`
	ETag         string            `json:"etag,omitempty"`
	Bytes        uint64            `json:"bytes"`
	DeleteMarker bool              `json:"delete_marker,omitempty"`
	Tags         map[string]string `json:"tags,omitempty"`
	ACL          []byte            `json:"acl,omitempty"`
	// Remote says that the other site wrote it.
	Remote bool `json:"remote,omitempty"`
}

// ConflictID returns the id of the conflict that these values identify, so that finding it again
// adds no second one.
func ConflictID(values ...any) string {
	return fmt.Sprintf("%016x", xxh3.HashString(fmt.Sprintf("%q", fmt.Sprintln(values...))))
}
