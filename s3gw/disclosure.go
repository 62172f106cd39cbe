package s3gw

import (
	"cmp"
	"slices"
	"strings"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Several routes disclose what an ordinary S3 request discloses: the change feed lists keys,
// replication copies objects elsewhere. Each needs its own permission only, but an explicit
// denial of the ordinary request covers it too.

// disclosure is an ordinary request whose result another route gives as well.
type disclosure struct {
	right
	// prefix is that of a listing. With below, the action is on any object under it.
	prefix string
	below  bool
}

// The actions that disclose the keys of a bucket, and the parts of an object.
var (
	readKeys      = []string{"s3:ListBucket", "s3:ListBucketVersions"}
	readContent   = []string{"s3:GetObject", "s3:GetObjectVersion"}
	readTags      = []string{"s3:GetObjectTagging", "s3:GetObjectVersionTagging"}
	readRetention = []string{"s3:GetObjectRetention"}
	readHold      = []string{"s3:GetObjectLegalHold"}
	readACL       = []string{"s3:GetObjectAcl", "s3:GetObjectVersionAcl"}
)

// inventoryReads are the actions behind the optional fields that a listing does not have.
var inventoryReads = map[string][]string{
	"ObjectLockMode": readRetention, "ObjectLockRetainUntilDate": readRetention,
	"ObjectLockLegalHoldStatus": readHold, "ObjectAccessControlList": readACL,
}

func keysUnder(bucket s3.Bucket, prefix string) (list []disclosure) {
	for _, action := range readKeys {
		list = append(list, disclosure{right: right{action: action, bucket: bucket}, prefix: prefix})
	}
	return list
}

func objectsUnder(bucket s3.Bucket, prefix string, actions ...[]string) (list []disclosure) {
	for _, action := range slices.Concat(actions...) {
		list = append(list, disclosure{right: right{action: action, bucket: bucket}, prefix: prefix, below: true})
	}
	return list
}

// disclosures lists what the request discloses beyond its own action.
func (c *call) disclosures() []disclosure {
	switch c.route.op {
	case "TraceRequests", "GetAuditLog", "GetAuditSettings", "SetAuditSettings", "ListAccounts", "ManageAccount", "GetUsage",
		"ListLimits", "SetLimit", "GetSiteStatus", "ManageSites", "ReportSites", opSitePeer:
		return []disclosure{{right: right{action: "s3:ListAllMyBuckets"}}}
	case "GetBucketChanges", "SearchBucket", "VerifyReplication", opWatch:
		return keysUnder(c.bucket, c.query.Value("prefix"))
	case "GetReplicationStatus": // names the destinations, and the keys that failed
		return append(keysUnder(c.bucket, ""), disclosure{right: right{action: "s3:GetReplicationConfiguration", bucket: c.bucket}})
	case "PutBucketInventoryConfiguration", "PutBucketReplication", "PutBucketNotificationConfiguration", "PutBucketLogging":
		doc, err := c.document()
		if err != nil {
			return nil // the handler rejects it, and likewise what cannot be parsed
		}
		return exportsOf(c.route.sub, c.bucket, doc)
	}
	if strings.HasPrefix(c.route.need, "ashlar:") && c.route.need != setBucketQuota { // so that Deny s3:* leaves nothing of a bucket
		return keysUnder(c.bucket, "")
	}
	return nil
}

// exportsOf lists what a configuration will send out of the bucket. Nobody's permissions
// are evaluated when that happens, so those of its author are evaluated now.
func exportsOf(subresource string, bucket s3.Bucket, doc []byte) (list []disclosure) {
	switch subresource {
	case "inventory":
		if v, err := s3.ParseInventory(doc); err == nil && v.Enabled {
			list = keysUnder(bucket, v.Prefix)
			for _, field := range v.Fields {
				list = append(list, objectsUnder(bucket, v.Prefix, inventoryReads[field])...)
			}
		}
	case "replication":
		if config, err := s3.ParseReplication(doc); err == nil {
			for i := range config.Rules {
				if r := &config.Rules[i]; r.Status == replication.Enabled {
					list = append(list, keysUnder(bucket, r.KeyPrefix())...)
					list = append(list, objectsUnder(bucket, r.KeyPrefix(), readContent, readTags, readRetention, readHold)...)
				}
			}
		}
	case "notification":
		if config, err := s3.ParseNotification(doc); err == nil && config != nil {
			for i := range config.Rules {
				list = append(list, keysUnder(bucket, config.Rules[i].Prefix)...)
			}
		}
	case "logging":
		if l, err := s3.ParseLogging(doc); err == nil && l != nil {
			list = keysUnder(bucket, "")
		}
	}
	return list
}

// checkDisclosures rejects a request that would get around a denial.
func (c *call) checkDisclosures() error {
	for _, d := range c.disclosures() {
		if denied, err := c.denies(&d, nil); err != nil {
			return err
		} else if denied {
			return s3.E(s3.AccessDenied, "A policy denies you "+d.action+", and that denial covers "+c.route.op+" too.")
		}
	}
	return nil
}

// denies reports whether a policy of the sender or of the bucket explicitly denies d.
// tags, if not nil, returns the object's tags in place of the stored ones.
func (c *call) denies(d *disclosure, tags func() map[string]string) (bool, error) {
	var unknown error
	q := c.question(&d.right, &unknown)
	values := q.Values
	q.Below, q.MinIO = d.below, c.minioView(&d.right)
	if d.below {
		q.Resource += "/" + d.prefix
	}
	q.Values = func(key string) []string {
		name, isTag := strings.CutPrefix(key, "s3:existingobjecttag/")
		switch {
		case isTag && tags != nil:
			return tagNamed(tags(), name)
		case key == "s3:prefix" && !d.below:
			return only(d.prefix)
		case queryKeys[key] != "": // a parameter that the route ignores must not satisfy a condition
			return nil
		}
		return values(key)
	}
	if denied := c.who.Judge(&q) == policy.Deny; denied || d.bucket == "" {
		return denied, unknown
	}
	a, err := c.access(d.bucket)
	if err != nil {
		if s3.Classify(err).Code == s3.NoSuchBucket {
			err = nil
		}
		return false, cmp.Or(err, unknown)
	}
	denied := a.policy.Evaluate(&q) == policy.Deny
	return denied, unknown
}

// deniesOn reports whether one of the actions is denied on a version that has, or once had,
// the given tags. A denial that depends on tags holds for those and for the present ones.
func (c *call) deniesOn(o *store.Object, actions ...string) (bool, error) {
	for _, action := range actions {
		d := disclosure{right: right{action: action, bucket: c.bucket, key: s3.Key(o.Key), version: o.Version}}
		byTags := false
		denied, err := c.denies(&d, func() map[string]string { byTags = true; return o.Tags })
		if byTags && !denied && err == nil {
			var present *store.Object
			if present, err = c.subject(&d.right); present != nil {
				denied, err = c.denies(&d, nil)
			}
		}
		if denied || err != nil {
			return denied, err
		}
	}
	return false, nil
}

// withoutDenied returns the lock and the number of tags that the headers of a read may
// disclose. What cannot be evaluated is left out.
func (c *call) withoutDenied(o *store.Object) (lock store.Lock, tags int) {
	version := c.query.Value("versionId")
	denied := func(action string) bool {
		d := disclosure{right: right{action: actionOn(action, version), bucket: c.bucket, key: c.key, version: version}}
		denied, err := c.denies(&d, func() map[string]string { return o.Tags })
		return denied || err != nil
	}
	if o.Lock.Mode != "" && !denied("s3:GetObjectRetention") && !c.hidesLock("s3:GetObjectRetention", version) {
		lock.Mode, lock.Until = o.Lock.Mode, o.Lock.Until
	}
	if o.Lock.Hold != "" && !denied("s3:GetObjectLegalHold") && !c.hidesLock("s3:GetObjectLegalHold", version) {
		lock.Hold = o.Lock.Hold
	}
	if len(o.Tags) > 0 && !denied("s3:GetObjectTagging") {
		tags = len(o.Tags)
	}
	return lock, tags
}
