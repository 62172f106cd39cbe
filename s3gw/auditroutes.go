package s3gw

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

var errNoAudit = s3.E(s3.InvalidRequest, "This gateway has no audit log.")

// openAudit gives the options an audit log, and each target a queue for its records.
func (o *Options) openAudit(backend *store.Store, rows meta.Store, targets map[string]store.Deliver) {
	quorum, _ := o.Cluster.(auditlog.Quorum)
	bucket := auditlog.Bucket{Store: backend, Owner: o.Operator}
	bucket.Encryption = func() *store.Encryption { return impliedEncryption(o.DefaultEncryption, o.Keys) }
	operator := ""
	if d, ok := o.Credentials.(*directory.Directory); ok && d.Static.Account(o.Operator) != nil {
		operator = d.Static.Account(o.Operator).ID
	}
	o.Audit = auditlog.New(auditlog.Config{
		Queues: backend.Events(), Meta: rows, Quorum: quorum, Gateway: cmp.Or(o.HostID, "ashlar"),
		Objects: bucket, Marks: bucket, Operator: operator,
	})
	backend.Events().AuditTargets = func(ctx context.Context) ([]string, error) {
		settings, err := o.Audit.Settings(ctx)
		return settings.Notify, err
	}
	for name, send := range maps.Clone(targets) {
		targets[notifyqueue.AuditQueue(name)] = o.Audit.Deliver(send)
	}
}

// getAuditLog gives the operator's account all records, and any other its own.
func getAuditLog(c *call) error {
	q, err := audit.ParseQuery(c.query.Value)
	switch own := c.who.Account; {
	case c.s.audit == nil:
		return errNoAudit
	case err != nil:
		return s3.E(s3.InvalidArgument, err.Error())
	case own.Canonical == c.s.operator:
	case own.ID == "" || q.Verify || q.Account != "" && q.Account != own.ID:
		return s3.E(s3.AccessDenied, "Only the operator's account can verify the audit log, or read the records of other accounts.")
	default:
		q.Account = own.ID
	}
	return c.respondWithLines(func(out *lines) error { return c.s.audit.Read(c.ctx, q, auditLines{out}) })
}

type auditLines struct{ *lines }

// Withholds keeps object keys from a user who is denied their listing. No bucket policy hides them from a root key.
func (l auditLines) Withholds(bucket, key string) (denied bool, err error) {
	if key == "" || l.c.who.IsFullRoot() {
		return false, nil
	}
	reader, err := l.reader()
	for _, d := range keysUnder(s3.Bucket(bucket), key) {
		if err == nil && !denied {
			denied, err = reader.denies(&d, nil)
		}
	}
	return denied, err
}

func getAuditSettings(c *call) error {
	if c.s.audit == nil {
		return errNoAudit
	}
	settings, err := c.s.audit.Settings(c.ctx)
	if err != nil {
		return err
	}
	if c.query.Has("of") {
		value, err := c.s.backend.Setting(c.ctx, c.query.Value("of"), settingAudit)
		if err != nil {
			return err
		}
		settings.Requests = new(value != nil)
	} else if settings.Paused, err = c.s.exports.Paused(c.ctx); err != nil {
		return err
	}
	doc, err := json.Marshal(settings)
	if err == nil {
		c.sendDocument(http.StatusOK, "application/json", append(doc, '\n'))
	}
	return err
}

func setAuditSettings(c *call) (err error) {
	switch general := slices.ContainsFunc([]string{"bucket", "days", "notify"}, c.query.Has); {
	case c.s.audit == nil:
		return errNoAudit
	case general == c.query.Has("requests"):
		return s3.E(s3.InvalidArgument, "Give either bucket, days and notify, or requests and of.")
	case general:
		err = c.s.audit.ChangeSettings(c.ctx, c.change, c.editAuditSettings)
	default:
		err = c.recordRequests(c.query.Value("of"), c.query.Value("requests"))
	}
	if err != nil {
		return err
	}
	return getAuditSettings(c)
}

func (c *call) editAuditSettings(s *audit.Settings) (err error) {
	list := c.query.Value("notify")
	if c.query.Has("notify") {
		before := s.Notify
		s.Notify = slices.Compact(slices.Sorted(strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' })))
		for _, name := range s.Notify {
			if !slices.ContainsFunc(c.s.targets, func(t courier.Config) bool { return t.Name == name }) {
				return invalidArgument("notify", name, fmt.Sprintf("The target %q is not declared: add it under [[notify]] in gateway.toml.", name))
			}
			if !slices.Contains(before, name) { // the target gets all records
				if err := c.demand(&right{action: getAuditLogAction}); err != nil {
					return err
				}
			}
		}
		if len(s.Notify) > auditlog.TargetsMax {
			return invalidArgument("notify", list, fmt.Sprintf("The audit log can have at most %d targets.", auditlog.TargetsMax))
		}
	}
	if !c.query.Has("bucket") && !c.query.Has("days") {
		return nil
	}
	if s.Days, _, err = c.number("days", s.Days); err != nil {
		return err
	}
	if s.Bucket = cmp.Or(c.query.Value("bucket"), s.Bucket); s.Bucket == "" || s.Days < 1 || s.Days > audit.DaysMax {
		return s3.E(s3.InvalidArgument, fmt.Sprintf("Name the audit bucket, and keep its records for 1 to %d days.", audit.DaysMax))
	}
	return c.makeAuditBucket(s.Bucket)
}

// makeAuditBucket creates the bucket, or checks the one that exists.
func (c *call) makeAuditBucket(name string) error {
	bucket, err := s3.ParseBucket(name)
	if err != nil {
		return err
	}
	creation := c.auditRecord("s3:CreateBucket")
	creation.Bucket = name
	backend := c.s.backendFor(audit.NewChange(creation), c.origin)
	err = backend.CreateBucketWith(c.ctx, c.s.operator, name, "", auditlog.NewBucket(c.s.newBucketEncryption()))
	if !errors.Is(err, store.ErrBucketOwned) {
		return withBucketOrNil(err, bucket)
	}
	return c.checkAuditBucket(name)
}

// checkAuditBucket rejects an existing bucket that cannot lock records, or whose users would lose it.
func (c *call) checkAuditBucket(name string) error {
	b, err := c.s.backend.HeadBucket(c.ctx, name)
	if err != nil {
		return err
	}
	if !b.ObjectLock {
		return invalidArgument("bucket", name, "The bucket "+name+" has no object lock: name a new bucket.")
	}
	a, err := c.s.backend.Access(c.ctx, name)
	if err != nil {
		return err
	}
	if is, err := c.s.isAuditBucket(c.ctx, &a); is || err != nil {
		return err
	}
	used, err := c.s.backend.BucketUsage(c.ctx, name)
	if err == nil && used.Objects+used.Others+used.Uploads > 0 {
		return invalidArgument("bucket", name, "The bucket "+name+" has objects, versions or uploads, and its users would lose their access permanently: "+
			"name a new bucket, or an empty one.")
	}
	return err
}

func (c *call) recordRequests(bucket, state string) error {
	settings, err := c.s.audit.Settings(c.ctx)
	value := []byte("requests")
	switch {
	case err != nil:
		return err
	case state == "off":
		value = nil
	case state != "on":
		return invalidArgument("requests", state, "Want on or off.")
	case settings.Bucket == "":
		return s3.E(s3.InvalidRequest, "Object requests are stored in the audit bucket: run `ashlar audit set --bucket NAME --keep-for DURATION` first.")
	}
	return c.backend().ChangeSetting(c.ctx, bucket, settingAudit, func(a store.Access) ([]byte, error) {
		owner := c.foreignOwner(&access{Access: a})
		c.change.Amend(func(r *audit.Record) { r.Bucket, r.Owner = bucket, owner })
		return value, nil
	})
}
