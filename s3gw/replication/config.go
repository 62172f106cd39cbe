// Package replication is what the replication configuration of a bucket means.
//
// It holds the rules as S3 writes them, and says which rule sends a version to
// which destination. It knows neither rows nor the network: the store asks it for the status
// of objects, and package replicator, which does the sending, what to send. A configuration
// is stored as the JSON of Config; fields are added, never renamed.
package replication

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
)

// Setting names the bucket's setting, and the reader of its feed.
const Setting = "replication"

// The values of a Status element.
const (
	Enabled  = "Enabled"
	Disabled = "Disabled"
)

// The values of x-amz-replication-status.
const (
	Pending   = "PENDING"
	Completed = "COMPLETED"
	Failed    = "FAILED"
	Replica   = "REPLICA"
)

// Config is a ReplicationConfiguration.
type Config struct {
	Role  string
	Rules []Rule `xml:"Rule"`
	// Remotes are the destinations of the rules, each once.
	Remotes []Remote `xml:"-"`
	// Resync is when it was last asked that everything be checked and sent again.
	Resync time.Time `xml:"-" json:",omitzero"`
}

// Rule is one rule, with S3's names. DeleteReplication is MinIO's.
type Rule struct {
	ID                        string  `xml:",omitempty"`
	Priority                  *int32  `json:",omitempty"`
	Prefix                    *string `json:",omitempty"`
	Filter                    *Filter `json:",omitempty"`
	Status                    string
	SourceSelectionCriteria   *Criteria `json:",omitempty"`
	ExistingObjectReplication *Switch   `json:",omitempty"`
	Destination               Destination
	DeleteMarkerReplication   *Switch `json:",omitempty"`
	DeleteReplication         *Switch `json:",omitempty"`
	// Remote is the position of the destination in Config.Remotes.
	Remote int `xml:"-"`
}

// Switch is an element with a Status.
type Switch struct{ Status string }

// Is reports whether the element is there and has the status.
func (s *Switch) Is(status string) bool { return s != nil && s.Status == status }

// Filter selects objects. All that it names must hold.
type Filter struct {
	Prefix *string `json:",omitempty"`
	Tags   []Tag   `xml:"Tag" json:",omitempty"`
	And    *Filter `json:",omitempty"`
}

// Tag is a tag that objects must have.
type Tag struct{ Key, Value string }

// Criteria leave out objects or changes where they are Disabled.
type Criteria struct{ SseKmsEncryptedObjects, ReplicaModifications *Switch }

// Destination is where a rule sends to, and as what.
type Destination struct {
	Bucket                   string
	Account                  string                            `xml:",omitempty" json:",omitempty"`
	StorageClass             string                            `xml:",omitempty" json:",omitempty"`
	AccessControlTranslation *struct{ Owner string }           `json:",omitempty"`
	EncryptionConfiguration  *struct{ ReplicaKmsKeyID string } `json:",omitempty"`
	ReplicationTime, Metrics *Timed                            `json:",omitempty"`
}

// Timed is a ReplicationTime or a Metrics element.
type Timed struct {
	Status               string
	Time, EventThreshold *struct{ Minutes int32 }
}

// Remote is a bucket at a target that the operator declared.
type Remote struct {
	Target, Bucket string
	// Native says that it is Ashlar's and accepts versions under their own ids.
	Native bool
	// Since is when it was first named.
	Since time.Time
	// Identity tells the bucket from others of its name: Ashlar's id of it, or else its
	// creation time. It is empty if the target reports neither.
	Identity string `json:",omitempty"`
	// Renewed is when the remote was added, or another bucket was found under its name. Copies
	// that were made before then are checked again.
	Renewed time.Time `json:",omitzero"`
	// Unlisted says that the target's access key could not list the bucket when the rules were
	// put. It may hold anybody's data, so nothing is sent unless the operator allows the pair.
	Unlisted bool `json:",omitempty"`
}

// BindingsSetting lists the destinations that a bucket has or had, as JSON of []Remote. It outlives
// the rules, because the copies do.
const BindingsSetting = "replication-bindings"

// Generation changes with Renewed, and is never 0.
func (r *Remote) Generation() int64 {
	if r.Renewed.IsZero() {
		return 1
	}
	return r.Renewed.UnixNano()
}

// PortableKey reports whether other stores keep an object key as it is. Stores on file systems
// clean up paths: they would put the object under another key, or into another bucket.
func PortableKey(key string) bool {
	for segment := range strings.SplitSeq(strings.TrimSuffix(key, "/"), "/") {
		// MinIO stores "a/" under the name "a__XLDIR__".
		if segment == "" || segment == "." || segment == ".." || strings.HasSuffix(segment, "__XLDIR__") {
			return false
		}
	}
	return !strings.Contains(key, `\`)
}

func (r *Remote) String() string { return r.Target + "/" + r.Bucket }

// ID names the remote in rows.
func (r *Remote) ID() uint64 { return xxh3.HashString(r.String()) }

// Decode reads a stored configuration; nil is none.
func Decode(setting []byte) (c *Config, err error) {
	if setting != nil {
		err = json.Unmarshal(setting, &c)
	}
	return c, err
}

// Version is a version of an object as rules see it.
type Version struct {
	Key         string
	Tags        map[string]string
	Modified    time.Time
	Marker, KMS bool
}

// Match returns the rule that sends a version to a remote, or nil. Of the rules whose filter
// it passes, that of the highest priority decides.
func (c *Config) Match(remote int, v *Version) (best *Rule) {
	for i := range c.Rules {
		r := &c.Rules[i]
		if r.Remote == remote && r.Status == Enabled && r.filter().passes(v) && (best == nil || r.priority() > best.priority()) {
			best = r
		}
	}
	switch {
	case best == nil,
		v.Marker && best.DeleteMarkerReplication.Is(Disabled),
		v.KMS && best.SourceSelectionCriteria != nil && best.SourceSelectionCriteria.SseKmsEncryptedObjects.Is(Disabled),
		best.ExistingObjectReplication.Is(Disabled) && v.Modified.Before(c.Remotes[remote].Since):
		return nil
	}
	return best
}

// Covers reports whether an enabled rule for a remote is about a key, whatever its tags are.
func (c *Config) Covers(remote int, key string) bool {
	return slices.ContainsFunc(c.Rules, func(r Rule) bool {
		covers := r.Remote == remote && r.Status == Enabled
		for f := r.filter(); f != nil; f = f.And {
			covers = covers && (f.Prefix == nil || strings.HasPrefix(key, *f.Prefix))
		}
		return covers
	})
}

// Active reports whether any rule for a remote is enabled.
func (c *Config) Active(remote int) bool {
	return slices.ContainsFunc(c.Rules, func(r Rule) bool { return r.Remote == remote && r.Status == Enabled })
}

// SendsModifications reports whether new tags and locks of replicas are sent.
func (r *Rule) SendsModifications() bool {
	return r.SourceSelectionCriteria == nil || !r.SourceSelectionCriteria.ReplicaModifications.Is(Disabled)
}

func (r *Rule) filter() *Filter { return &Filter{Prefix: r.Prefix, And: r.Filter} }

// KeyPrefix returns what all keys that the rule selects begin with.
func (r *Rule) KeyPrefix() (prefix string) {
	for f := r.filter(); f != nil; f = f.And {
		if f.Prefix != nil && len(*f.Prefix) > len(prefix) {
			prefix = *f.Prefix
		}
	}
	return prefix
}

func (r *Rule) priority() int32 {
	if r.Priority == nil {
		return 0
	}
	return *r.Priority
}

func (f *Filter) passes(v *Version) bool {
	if f == nil {
		return true
	}
	for _, t := range f.Tags {
		if value, ok := v.Tags[t.Key]; t.Key != "" && (!ok || value != t.Value) { // minio-go writes empty tags
			return false
		}
	}
	return (f.Prefix == nil || strings.HasPrefix(v.Key, *f.Prefix)) && f.And.passes(v)
}

// HasTags reports whether the filter asks for a tag.
func (f *Filter) HasTags() bool {
	return f != nil && (slices.ContainsFunc(f.Tags, func(t Tag) bool { return t.Key != "" }) || f.And.HasTags())
}
