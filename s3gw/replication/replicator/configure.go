package replicator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	// probeTimeout bounds the check of a new destination.
	probeTimeout = 20 * time.Second
	// configBytesMax is the store's limit for a setting.
	configBytesMax = 64 << 10
)

// Author is who puts the rules of a bucket. All requests go to a target with its one access
// key, so the author's permissions are checked here.
type Author struct {
	// Account is the id of the account that owns the bucket.
	Account string
	// Root says that the author is that account itself, Operator that the author belongs to the
	// account of the cluster's root key.
	Root, Operator bool
	// MayRead reports whether the author may read all versions under a prefix of the bucket.
	MayRead func(prefix string) (bool, error)
	// MayWrite reports whether the author's own policies allow s3:ReplicateObject on all
	// resources that begin with "arn:aws:s3:::" and the prefix.
	MayWrite func(prefix string) bool
	// Planned, in a dry run, are buckets of Cluster that the author is going to create or give versioning first.
	Planned []string
	Cluster string
}

// Configure checks new rules, whose Remotes are named, and returns the setting to store.
// Destinations that the bucket has already may be unreachable meanwhile. The errors that
// are meant for the client are of type *s3.Error.
func (r *Replicator) Configure(ctx context.Context, b *store.Access, c *replication.Config, by *Author, now time.Time) ([]byte, error) {
	setting, added, err := r.prepare(ctx, b, c, by, now)
	if err != nil {
		return nil, err
	}
	return setting, r.reserve(ctx, b, added, by)
}

// CheckConfiguration returns the error with which Configure would reject rules, and reserves nothing.
func (r *Replicator) CheckConfiguration(ctx context.Context, b *store.Access, c *replication.Config, by *Author, now time.Time) error {
	_, _, err := r.prepare(ctx, b, c, by, now)
	return err
}

// CheckPermissions is the part of CheckConfiguration that asks no destination.
func (r *Replicator) CheckPermissions(b *store.Access, c *replication.Config, by *Author) error {
	old, err := replication.Decode(b.Setting(replication.Setting))
	if err != nil {
		return err
	}
	old = cmp.Or(old, &replication.Config{})
	for i := range c.Remotes {
		to := &c.Remotes[i]
		if r.keptRemote(b, old, to) < 0 && !r.targets[to.Target].allows(by.Account, b.Name, to.Bucket) {
			err = cmp.Or(err, r.checkDestination(b, to, by))
		}
	}
	return cmp.Or(r.checkReads(b.Name, c, old, by), err)
}

// keptRemote returns the index of a destination that the bucket has already, or -1 if it must be checked.
func (r *Replicator) keptRemote(b *store.Access, old *replication.Config, to *replication.Remote) int {
	if known := remoteIndex(old, to); known >= 0 && !r.awaitsOperator(b, &old.Remotes[known]) {
		return known
	}
	return -1
}

// prepare only reads. It returns the setting, and the destinations that must be reserved for it.
func (r *Replicator) prepare(ctx context.Context, b *store.Access, c *replication.Config, by *Author, now time.Time) (setting []byte, added []replication.Remote, err error) {
	old, err := replication.Decode(b.Setting(replication.Setting))
	if err != nil {
		return nil, nil, err
	}
	old = cmp.Or(old, &replication.Config{})
	if err := r.checkReads(b.Name, c, old, by); err != nil {
		return nil, nil, err
	}
	c.Resync = old.Resync
	for i := range c.Remotes {
		to := &c.Remotes[i]
		if known := r.keptRemote(b, old, to); known >= 0 {
			*to = old.Remotes[known]
			continue
		}
		to.Since = now.UTC()
		if !r.targets[to.Target].allows(by.Account, b.Name, to.Bucket) {
			if err := r.admit(ctx, b, to, by); err != nil {
				return nil, nil, err
			}
			added = append(added, *to)
		} else if err := r.probeNew(ctx, b, to, by); err != nil {
			return nil, nil, unusable(to, err)
		}
	}
	setting, err = json.Marshal(c)
	if len(setting) > configBytesMax {
		return nil, nil, s3.E(s3.InvalidRequest, fmt.Sprintf(
			"The rules need %d bytes, and the limit is %d (64 KiB). Use fewer rules or shorter prefixes.", len(setting), configBytesMax))
	}
	return setting, added, err
}

func remoteIndex(c *replication.Config, to *replication.Remote) int {
	if c == nil {
		return -1
	}
	return slices.IndexFunc(c.Remotes, func(r replication.Remote) bool { return r.ID() == to.ID() })
}

// checkReads rejects new rules that would send objects that their author may not read.
func (r *Replicator) checkReads(bucket string, c, old *replication.Config, by *Author) error {
	for _, rule := range c.Rules {
		to := &c.Remotes[rule.Remote]
		if by.Root || rule.Status != replication.Enabled || r.targets[to.Target].allows(by.Account, bucket, to.Bucket) ||
			slices.ContainsFunc(old.Rules, func(was replication.Rule) bool {
				same := old.Remotes[was.Remote].ID() == to.ID()
				was.ID, was.Priority, was.Remote = rule.ID, rule.Priority, rule.Remote
				return same && reflect.DeepEqual(was, rule)
			}) {
			continue
		}
		if ok, err := by.MayRead(rule.KeyPrefix()); err != nil {
			return err
		} else if !ok {
			return s3.E(s3.AccessDenied, fmt.Sprintf(
				"Rule %.40q: you need s3:GetObject and s3:GetObjectVersion on all objects under its prefix, because it sends them.", rule.ID))
		}
	}
	return nil
}

// probeNew gives a new remote its identity and its first generation.
func (r *Replicator) probeNew(ctx context.Context, b *store.Access, to *replication.Remote, by *Author) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	to.Identity = noBucket
	*to, err = r.targets[to.Target].identify(ctx, *to, sighting{own: r.source.Identity(&b.Bucket)})
	unready := errors.Is(err, errUnversioned) || s3client.CodeOf(err) == "NoSuchBucket"
	if unready && slices.Contains(by.Planned, to.Bucket) && r.targets[to.Target].isCluster(ctx, by.Cluster) {
		return nil
	}
	return err
}

func unusable(to *replication.Remote, why error) error {
	return s3.E(s3.InvalidRequest, fmt.Sprintf("The destination %s cannot be used: %v.", to, why))
}

func remedyFor(b *store.Access, to *replication.Remote) string {
	return fmt.Sprintf("the operator can add %q to allowed-destinations of the target in gateway.toml", b.Name+":"+to.Bucket)
}

// checkDestination rejects a new destination that its author may not name.
func (r *Replicator) checkDestination(b *store.Access, to *replication.Remote, by *Author) error {
	switch remedy := remedyFor(b, to); {
	case r.targets[to.Target].OnlyAllowed:
		return s3.E(s3.AccessDenied, fmt.Sprintf("The destination %s is not allowed for this bucket: %s.", to, remedy))
	case to.Bucket != b.Name && !by.MayWrite(to.Bucket+"/"):
		return s3.E(s3.AccessDenied, fmt.Sprintf("The destination %s needs s3:ReplicateObject on arn:aws:s3:::%s/*, or %s.", to, to.Bucket, remedy))
	}
	return nil
}

// admit decides on a new destination that is not in allowed-destinations.
func (r *Replicator) admit(ctx context.Context, b *store.Access, to *replication.Remote, by *Author) error {
	if err := r.checkDestination(b, to, by); err != nil {
		return err
	}
	remedy := remedyFor(b, to)
	operator := by.Operator && by.MayWrite("")
	why := r.probeNew(ctx, b, to, by)
	if why == nil {
		bound, rival, err := r.holders(ctx, b, to, by)
		switch {
		case err != nil:
			return err
		case rival != "":
			why = fmt.Errorf("it is bound to the bucket %s; %s", rival, remedy)
		case !bound && !operator:
			if why = r.checkEmpty(ctx, to); by.Root && s3client.CodeOf(why) == "AccessDenied" {
				to.Unlisted, why = true, nil // the operator has named this account, and can still allow the pair
			} else if s3client.CodeOf(why) == "NoSuchBucket" && slices.Contains(by.Planned, to.Bucket) {
				why = nil
			}
		}
	}
	switch {
	case why == nil:
		return nil
	case operator, errors.Is(why, errSelf):
		return unusable(to, why)
	}
	// Others must not learn which buckets the target has.
	r.log.Info("a replication destination was rejected", "bucket", b.Name, "destination", to.String(), "reason", why)
	return unusable(to, fmt.Errorf("it must be reachable, have versioning enabled, be empty and not be bound to another bucket. "+
		"If it is in use, or the target's access key may not list it, %s", remedy))
}

func (r *Replicator) checkEmpty(ctx context.Context, to *replication.Remote) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	page, err := (&remote{Remote: *to, target: r.targets[to.Target]}).listVersions(ctx, store.VersionsRequest{Max: 1})
	if err == nil && (len(page.Objects) > 0 || page.Truncated) {
		return errors.New("it is not empty")
	}
	return err
}
