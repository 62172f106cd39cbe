package s3gw

import (
	"errors"
	"net/http"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// putReplica stores a version, or a change to one, from another cluster; package replicator describes the
// requests.
func putReplica(c *call) error {
	backend := c.store()
	if backend == nil {
		return s3.E(s3.NotImplemented, "The backend of this gateway does not accept replicas.")
	}
	action, bucket, key := c.query.Value(replicator.Subresource), string(c.bucket), string(c.key)
	r, err := c.replica(action)
	if err != nil {
		return err
	}
	switch action {
	case replicator.ActionPut:
		err = c.putReplicaContent(r)
	case replicator.ActionAssemble:
		return c.assembleReplica(r)
	case replicator.ActionComplete:
		err = c.completeReplica(r)
	case replicator.ActionMarker:
		var own writes
		if own, err = c.ownedBy(); err == nil {
			err = backend.PutMarkerReplica(c.ctx, bucket, key, own.owner, r)
		}
	case replicator.ActionDelete:
		err = backend.DeleteReplica(c.ctx, bucket, key, r.ID, c.bypass(c.key))
	case replicator.ActionRemove:
		err = backend.RemoveImportedFrom(c.ctx, bucket, key, r.ID, r.Source)
	}
	if action == replicator.ActionUpdate || errors.Is(err, store.ErrReplicaExists) {
		err = c.mergeReplica(r)
	}
	if err != nil {
		return c.replicaError(err)
	}
	a, err := c.access(c.bucket)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	c.identifyBucket(&a.Bucket)
	return c.empty(http.StatusNoContent)
}

func (c *call) mergeReplica(r *store.Replica) error {
	r.KeepLonger = c.header("X-Amz-Bypass-Governance-Retention") == ""
	return c.store().MergeReplica(c.ctx, string(c.bucket), string(c.key), r, c.bypass(c.key))
}

// replicaError words an error of the store for the sender of a replica.
func (c *call) replicaError(err error) error {
	if errors.Is(err, store.ErrBucketState) {
		return s3.E(s3.InvalidBucketState, "A bucket accepts replicas only while its versioning is enabled.")
	} else if errors.Is(err, store.ErrClientVersion) {
		return s3.E(s3.PreconditionFailed, "A client has written this key at the destination, and an import does not replace that.")
	} else if errors.Is(err, store.ErrOtherSource) {
		return s3.E(s3.PreconditionFailed, "Another import has written this key at the destination, and this one does not replace that.")
	}
	return c.withKey(err)
}

// identifyBucket tells a sender of replicas that this is Ashlar, and which bucket.
func (c *call) identifyBucket(b *store.Bucket) {
	c.set(replicator.NativeHeader, "1")
	c.set(replicator.ImportHeader, replicator.ImportProtocol)
	c.set(replicator.SourcesHeader, "1")
	c.set(replicator.DefaultLockHeader, "1")
	if backend := c.s.store; backend != nil {
		c.set(replicator.IdentityHeader, backend.Identity(b))
		c.set(replicator.AssemblesHeader, "1")
	}
}

// demandReplicator rejects users who have s3:* on a prefix only: a replica chooses its own date, and the
// bucket's rules do not send it.
func (c *call) demandReplicator() error {
	ok, err := c.judge(&right{action: c.route.need, bucket: c.bucket, key: c.key, named: true})
	if !ok && err == nil {
		ok, err = c.judge(&right{action: c.route.need, bucket: c.bucket, prefix: true})
	}
	if !ok && err == nil {
		err = s3.E(s3.AccessDenied, "A policy must allow s3:ReplicateObject by name, or on all objects of the bucket.")
	}
	return err
}

// replicaActions are the permissions that each action needs beside that of the route. Those of the
// ordinary requests are among them, so that what a policy denies cannot be done this way.
var replicaActions = map[string][]string{
	replicator.ActionPut: {"s3:PutObject"}, replicator.ActionComplete: {"s3:PutObject"}, replicator.ActionUpdate: {},
	replicator.ActionAssemble: {"s3:PutObject"},
	replicator.ActionMarker:   {"s3:ReplicateDelete", "s3:DeleteObject"},
	replicator.ActionDelete:   {"s3:ReplicateDelete", "s3:DeleteObjectVersion"},
	replicator.ActionRemove:   {"s3:ReplicateDelete", "s3:DeleteObjectVersion"},
}

// replica reads what the request says of the version, and demands the permissions for that.
func (c *call) replica(action string) (*store.Replica, error) {
	needs, known := replicaActions[action]
	switch {
	case !known:
		return nil, invalidArgument(replicator.Subresource, action, "Want put, assemble, complete, marker, update, delete or remove.")
	case action != replicator.ActionPut && action != replicator.ActionComplete && c.body.Bytes() != 0:
		return nil, s3.E(s3.InvalidRequest, "The operation takes no body.")
	}
	if err := c.demandReplicator(); err != nil {
		return nil, err
	}
	r, err := replicator.ParseReplica(c.query)
	if err != nil {
		return nil, s3.E(s3.InvalidArgument, err.Error())
	}
	if r.Imported && !c.who.IsFullRoot() { // an import need not get the bucket's default retention
		if ok, err := c.judge(&right{action: c.route.need, bucket: c.bucket, key: c.key, named: true}); err != nil {
			return nil, err
		} else if !ok {
			return nil, s3.E(s3.AccessDenied, "An import needs a policy that allows s3:ReplicateObject by name.")
		}
	}
	if r.Tags, err = s3.TagsOf(c.r.Header); err != nil {
		return nil, err
	}
	if r.Lock, err = s3.LockOf(c.r.Header, time.Time{}); err != nil { // a retention may be over
		return nil, err
	}
	tagged := len(r.Tags) > 0 || r.Stamps.Tags != 0
	asked := map[string]bool{
		"s3:PutObjectTagging": tagged, "s3:PutObjectVersionTagging": tagged, "s3:PutObjectAcl": c.hasACL(),
		"s3:PutObjectRetention": r.Lock.Mode != "" || r.Stamps.Retention != 0 || r.Imported, "s3:PutObjectLegalHold": r.Lock.Hold != "" || r.Stamps.Hold != 0,
	}
	for _, need := range needs {
		asked[need] = true
	}
	for need, is := range asked {
		if !is {
			continue
		}
		if ok, err := c.judge(&right{action: need, bucket: c.bucket, key: c.key, version: r.ID.String()}); err != nil {
			return nil, err
		} else if !ok {
			return nil, s3.E(s3.AccessDenied, "The replica needs the permission "+need+".")
		}
	}
	return r, nil
}

func (c *call) putReplicaContent(r *store.Replica) error {
	w, err := c.replicaWrite(r)
	if err == nil {
		_, err = c.storeBody(w, c.body)
	}
	return err
}

// replicaWrite is newWrite for a replica.
func (c *call) replicaWrite(r *store.Replica) (_ *store.PutRequest, err error) {
	w := &store.PutRequest{Bucket: string(c.bucket), Key: string(c.key), Conditions: c.writeConditions(), Shared: c.bulk}
	if w.Attributes, err = c.attributes(); err != nil {
		return nil, err
	}
	if w.Encryption, err = c.encryption(); err != nil {
		return nil, err
	}
	own, err := c.ownedBy()
	w.Owner, w.ACL, w.Lock, w.Conditions.Replica = own.owner, own.acl, r.Lock, r
	return w, err
}

func (c *call) completeReplica(r *store.Replica) error {
	if n := c.body.Bytes(); n < 0 || n > s3.CompleteBytesMax {
		return s3.E(s3.MalformedXML, "")
	}
	doc, err := c.document()
	if err != nil {
		return err
	}
	parts, err := s3.ParseComplete(doc)
	if err != nil {
		return err
	}
	upload, cond := c.query.Value(replicator.ParameterUpload), c.writeConditions()
	cond.Replica = r
	_, err = c.backend().CompleteUpload(c.ctx, string(c.bucket), string(c.key), upload, parts, nil, cond)
	if errors.Is(err, store.ErrReplicaExists) {
		if err := c.backend().AbortUpload(c.ctx, string(c.bucket), string(c.key), upload); err != nil {
			return err
		}
	}
	return err
}
