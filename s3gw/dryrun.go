package s3gw

import (
	"encoding/json"
	"net/http"
	"strings"

	"ashlar/s3gw/dryrun"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// dryRunBucketChange runs the checks of another request, and changes nothing. See package dryrun.
func dryRunBucketChange(c *call) error {
	doc, err := c.document()
	if err != nil {
		return err
	}
	key := routeKey{method: c.query.Value(dryrun.Method), on: onBucket, sub: c.query.Value(dryrun.Subresource)}
	if key.sub == dryrun.NewBucket {
		key.sub = ""
	}
	real := c.s.routes.byKey[key]
	if real == nil || key.method != http.MethodPut && key.method != http.MethodDelete {
		return invalidArgument(dryrun.Subresource, key.sub, "Want a setting of a bucket, with method=PUT or method=DELETE.")
	}
	bucket, err := s3.ParseBucket(c.query.Value(dryrun.Bucket))
	if err != nil {
		return err
	}
	own := c.route
	c.bucket, c.route = bucket, real
	facts, err := c.checkBucketChange(doc)
	c.bucket, c.route = "", own // logs must not show a change
	if err != nil {
		return err
	}
	response, err := json.Marshal(facts)
	if err == nil {
		c.sendDocument(http.StatusOK, "application/json", response)
	}
	return err
}

// checkBucketChange checks the request c.route. It assumes that the sender creates a missing bucket first.
func (c *call) checkBucketChange(doc []byte) (facts dryrun.Facts, err error) {
	a, err := c.access(c.bucket)
	isNew := err != nil && s3.Classify(err).Code == s3.NoSuchBucket
	if isNew {
		a = newAccess(store.Access{Bucket: store.Bucket{Name: string(c.bucket), Owner: c.who.Account.Canonical}})
		if c.known == nil {
			c.known = map[s3.Bucket]*access{}
		}
		c.known[c.bucket] = a
		if err := c.demandCreation(); err != nil {
			return facts, err
		}
	} else if err != nil {
		return facts, err
	}
	if err := c.demand(&right{action: c.route.need, bucket: c.bucket}); err != nil {
		return facts, err
	}
	facts.Classes = c.s.classes()
	switch c.route.op {
	case "PutBucketPolicy":
		facts.BlocksPolicy = a.block.BlockPolicy || isNew && c.s.blocksNewBuckets()
	case "PutBucketVersioning":
		facts.Locked, facts.Replicated = a.ObjectLock, a.Setting(replication.Setting) != nil
	}
	return facts, c.checkDocumentOfChange(doc, a)
}

// demandCreation keeps a sender from acting as the owner of a bucket that it could not create.
func (c *call) demandCreation() error {
	real := c.route
	defer func() { c.route = real }()
	c.route = c.s.routes.byKey[routeKey{method: http.MethodPut, on: onBucket}]
	return c.demand(&right{action: c.route.need, bucket: c.bucket})
}

func (c *call) checkDocumentOfChange(doc []byte, a *access) error {
	switch c.route.op {
	case "CreateBucket":
		if a.Owner != c.who.Account.Canonical {
			return s3.E(s3.BucketAlreadyExists, "")
		}
	case "PutBucketPolicy":
		return c.checkPolicyChange(doc, a)
	case "PutBucketOwnershipControls":
		mode, err := s3.ParseOwnershipControls(doc)
		if err != nil {
			return err
		}
		return a.checkOwnership(mode)
	case "PutBucketEncryption":
		e, err := s3.ParseEncryption(doc)
		if err != nil {
			return err
		}
		return c.checkBucketEncryption(e)
	case "PutBucketLifecycleConfiguration":
		_, err := s3.ParseLifecycleFor(doc, c.s.minio, c.s.classes())
		return err
	case "PutBucketLogging":
		l, err := s3.ParseLogging(doc)
		if err != nil || l == nil {
			return err
		}
		return c.checkLogTarget(l, a.Owner)
	case "PutBucketNotificationConfiguration":
		return c.checkNotification(doc)
	case "PutBucketReplication":
		return c.checkReplication(doc, a)
	}
	return nil
}

func (c *call) checkPolicyChange(doc []byte, a *access) error {
	p, err := c.parseBucketPolicy(doc)
	if err != nil {
		return err
	}
	if c.locksOut(p, a) {
		return errLocksOut()
	}
	planned := newAccess(a.Access)
	planned.policy, c.known[c.bucket] = p, planned
	for request := range strings.SplitSeq(c.query.Value(dryrun.Then), ",") {
		method, sub, _ := strings.Cut(request, " ")
		next := c.s.routes.byKey[routeKey{method: method, on: onBucket, sub: sub}]
		if next == nil {
			continue
		}
		c.route = next
		if allowed, err := c.judge(&right{action: next.need, bucket: c.bucket}); err != nil {
			return err
		} else if !allowed {
			return s3.E(s3.AccessDenied, "With this policy you would lack "+next.need+", which you need afterwards. Check its Deny statements and their conditions.")
		}
	}
	return nil
}

func (c *call) checkNotification(doc []byte) error {
	config, err := s3.ParseNotification(doc)
	if err != nil || config == nil {
		return err
	}
	for i := range config.Rules {
		if err := c.checkTarget(&config.Rules[i]); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) checkReplication(doc []byte, a *access) error {
	config, err := s3.ParseReplication(doc)
	if err != nil {
		return err
	}
	if c.s.replicator == nil {
		return s3.E(s3.NotImplemented, "The backend of this gateway cannot replicate.")
	}
	if err := c.findRemotes(config, a.Owner); err != nil {
		return err
	}
	if !c.query.Has(dryrun.Probe) {
		return c.s.replicator.CheckPermissions(&a.Access, config, c.replicationAuthor(a.Owner))
	}
	by := c.replicationAuthor(a.Owner)
	by.Planned, by.Cluster = strings.Split(c.query.Value(dryrun.Planned), ","), c.s.clusterID()
	return c.s.replicator.CheckConfiguration(c.ctx, &a.Access, config, by, c.s.now())
}
