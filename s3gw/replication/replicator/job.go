package replicator

import (
	"context"
	"errors"
	"net/http"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// job names a version that may have to be sent. The version is read when the job runs, so its newest state
// is sent.
type job struct {
	Key   string
	ID    store.VersionID
	Bytes uint64
	At    time.Time
	// Remove says that the version is gone, and Copy is the id that its copy had.
	Remove bool   `json:",omitempty"`
	Copy   string `json:",omitempty"`
	// Bypass says that the client bypassed a governance retention to delete it.
	Bypass bool `json:",omitempty"`
	// Error is why the last attempt failed.
	Error string `json:",omitempty"`
	// LookUp asks whether the remote has the version, even if it was sent. Witness says that the
	// version was the lane's witness, and Lacking that Error is errLacking.
	LookUp  bool `json:",omitempty"`
	Witness bool `json:",omitempty"`
	Lacking bool `json:",omitempty"`

	found     witness // the version, if the last attempt showed that the remote has it
	created   bool    // an attempt has sent the content of found
	seq       uint64  // of its change, if it is from the feed
	sentBytes int64   // what the meter has counted for the last attempt
}

// sender brings the versions of a bucket to one remote.
type sender struct {
	*remote
	feed   *store.Feed
	config *replication.Config
	index  int // of the remote in config
	// blocked says why this gateway's configuration does not let it send.
	blocked error
	maySend func(context.Context, *store.Access, *replication.Config) error
}

// paused returns why nothing may be sent now. Unlike blocked, that can change while the sender works.
func (s *sender) paused(ctx context.Context) error {
	if s.maySend == nil {
		return nil
	}
	return s.maySend(ctx, new(s.feed.Bucket()), s.config)
}

// rule returns the rule that sends a version, or nil.
func (s *sender) rule(o *store.Object) *replication.Rule {
	if o.EncryptedBy(store.SSEC) || s.withholds(o) {
		return nil
	}
	return o.ReplicationRule(s.config, s.index)
}

// withholds reports whether a version is a lifecycle rule's delete marker that the target has
// not asked for. An archive must keep what the source expires.
func (s *sender) withholds(o *store.Object) bool {
	return o.Replication.ByLifecycle && !s.target.LifecycleMarkers
}

// ours reports whether this bucket is responsible for sending the content. It is not for a replica, so two
// buckets that replicate to each other do not loop. A resync makes an exception for the replicas that
// existed when it was asked for.
func (s *sender) ours(o *store.Object) bool {
	return !o.Replication.Replica || o.Modified.Before(s.config.Resync)
}

// due reports whether the remote lacks something of a version.
func (s *sender) due(o *store.Object) bool {
	rule, stamps := s.rule(o), o.Replication.Stamps
	// A delivery of version 2 lacks its stamps. Without them a later change would send the lock again.
	unstamped := o.Replication.Delivery(s.ID()).Generation == 0 && (stamps.Retention != 0 || stamps.Hold != 0)
	return rule != nil && (unstamped || !o.Delivered(s.config, s.index)) &&
		(s.ours(o) || s.Native && stamps != store.Stamps{} && rule.SendsModifications())
}

// removes reports whether the copy is deleted when a client deletes the version. The copy of a delete
// marker always is, because no content is lost with it.
func (s *sender) removes(o *store.Object) bool {
	rule := o.ReplicationRule(s.config, s.index)
	return rule != nil && !o.EncryptedBy(store.SSEC) && (o.DeleteMarker || s.target.DeleteVersions && !rule.DeleteReplication.Is(replication.Disabled))
}

// unflagged reports whether an edit is the delete marker of a lifecycle rule on a gateway of version 2.
func unflagged(c *store.Change, e store.Edit) bool {
	return c.Origin.Operation == store.OperationLifecycle && e.Before == nil && e.After.DeleteMarker && !e.After.Replication.ByLifecycle
}

func (s *sender) jobsOf(c *store.Change) (jobs []job) {
	for _, e := range c.Edits {
		switch {
		case unflagged(c, e) && !s.target.LifecycleMarkers:
		case e.Before != nil && e.After != nil && c.Origin.Operation == store.OperationLifecycle: // a transition
		case e.After == nil && c.Origin.Operation == store.OperationSite: // a lifecycle rule may have deleted it there
		case e.After == nil && c.Origin.Operation != store.OperationLifecycle && s.removes(e.Before):
			r := &e.Before.Replication
			bypass := e.Before.Lock.Governed(c.At) || s.bypassed(e.Before)
			jobs = append(jobs, job{Key: c.Key, ID: r.ID, At: c.At, Remove: true, Copy: r.Delivery(s.ID()).Version, Bypass: bypass})
		case e.After != nil && !e.Moved && s.due(e.After):
			j := job{Key: c.Key, ID: e.After.Replication.ID, At: c.At}
			if e.Before == nil && s.ours(e.After) {
				j.Bytes = e.After.Bytes
			}
			jobs = append(jobs, j)
		case e.After != nil && !e.Moved && !s.ours(e.After) && s.expects(e.After):
			jobs = append(jobs, job{Key: c.Key, ID: e.After.Replication.ID, At: c.At, LookUp: true})
		}
	}
	return jobs
}

func (s *sender) run(ctx context.Context, j *job) error {
	o, err := s.feed.Version(ctx, j.Key, j.ID)
	if j.Remove {
		if !errors.Is(err, store.ErrNoSuchVersion) { // the other site of a pair may have kept it, and given it back
			return err
		}
		return s.destination().remove(ctx, j.Key, j.ID, j.Copy, j.Bypass)
	}
	d := o.Replication.Delivery(s.ID())
	sent, before := false, d.Sent
	if err == nil && s.due(&o) {
		d, err = s.deliver(ctx, &o, d, j.Error != "")
		sent = err == nil && s.ours(&o)
	}
	switch {
	case sent:
		if s.Native || versioned(d.Version) {
			j.found, j.created = newWitness(&o, d), !d.Sent.Equal(before)
		}
	case err == nil && (j.LookUp || !s.ours(&o)) && s.expects(&o):
		var has bool
		if has, err = s.lookUp(ctx, &o); has {
			j.found = s.witnessOf(&o)
		}
	}
	if err == nil && !s.Native && !o.Latest {
		err = s.keepCurrent(ctx, j.Key, d.Sent)
	}
	if errors.Is(err, store.ErrNoSuchVersion) {
		return nil
	}
	return err
}

// deliver updates the copy that d names, or makes one, and notes that in the version. again says
// that the attempt before this one has failed.
func (s *sender) deliver(ctx context.Context, o *store.Object, d store.Delivery, again bool) (_ store.Delivery, err error) {
	next, lacks := d, true
	if d.Digest != 0 && o.Delivered(s.config, s.index) {
		lacks = false
	} else if d.Version != "" || s.Native && o.Replication.Replica {
		err = s.destination().update(ctx, o, d)
		if lacks = absent(err); lacks {
			err = nil
		}
	}
	if lacks && s.ours(o) {
		next.Version, err = s.create(ctx, o, s.rule(o))
		next.Sent = time.Now()
	}
	if err != nil {
		if (isPermanent(err) || again && s3client.StatusOf(err) == http.StatusInternalServerError) && !d.Failed {
			d.Failed, d.Digest = true, 0
			err = errors.Join(err, s.feed.SetDelivery(ctx, o.Key, o.Replication.ID, d))
		}
		return d, err
	}
	next.Digest, next.Failed, next.Generation, next.Stamps = o.Digest(s.config), false, s.Generation(), o.Replication.Stamps
	err = s.feed.SetDelivery(ctx, o.Key, o.Replication.ID, next)
	if errors.Is(err, store.ErrNoSuchVersion) && !s.Native && s.removes(o) { // its deletion does not know this copy
		err = s.destination().remove(ctx, o.Key, o.Replication.ID, next.Version, o.Lock.Governed(time.Now()))
	}
	return next, err
}

// keepCurrent sends the current version to a plain remote again if the copy of an older one
// was made after its own, and has covered it.
func (s *sender) keepCurrent(ctx context.Context, key string, covered time.Time) error {
	o, err := s.newestSent(ctx, key)
	d := o.Replication.Delivery(s.ID())
	if err != nil || d.Sent.Unix() <= 0 || !d.Sent.Before(covered) || s.rule(&o) == nil || !s.ours(&o) {
		return err
	}
	if _, err := s.deliver(ctx, &o, store.Delivery{Remote: d.Remote, Sent: d.Sent}, false); err != nil {
		return err
	}
	// The first copy is a duplicate. It does no harm if it stays, as under a lock.
	_ = s.destination().remove(ctx, key, o.Replication.ID, d.Version, false)
	return nil
}

// newestSent returns the version that should be current at the remote: the current one, or the
// newest one behind delete markers that are not sent.
func (s *sender) newestSent(ctx context.Context, key string) (store.Object, error) {
	o, err := s.feed.Version(ctx, key, store.VersionID{})
	if err != nil || !o.DeleteMarker || s.rule(&o) != nil {
		return o, err
	}
	const pageVersions = 16
	list := listing{list: s.source.ListVersions, req: store.VersionsRequest{Bucket: s.feed.Bucket().Name, Prefix: key, Max: pageVersions}}
	for ; ; list.ahead = list.ahead[1:] {
		if next, err := list.peek(ctx); err != nil || next != key {
			return o, err
		}
		if v := &list.ahead[0]; !v.DeleteMarker || s.rule(v) != nil {
			return s.feed.Version(ctx, key, v.Replication.ID)
		}
	}
}
