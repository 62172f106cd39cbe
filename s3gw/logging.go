package s3gw

import (
	"net/http"

	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/s3"
)

func getLogging(c *call) error {
	a, err := c.freshAccess()
	if err != nil {
		return err
	}
	return c.xml(http.StatusOK, func(w *s3.Writer) { w.Logging(a.logging) })
}

// freshAccess is what the bucket says now, not two seconds ago.
func (c *call) freshAccess() (*access, error) {
	if _, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket)); err != nil { // reads it anew
		return nil, withBucket(err, c.bucket)
	}
	rec, err := c.s.backend.Access(c.ctx, string(c.bucket))
	if err != nil {
		return nil, withBucket(err, c.bucket)
	}
	return c.s.accesses.of(rec), nil
}

// putLogging stores where the log of a bucket goes: to a bucket of the same owner.
// Whether that one lets logs be delivered is judged when they are: its policy may come
// later.
func putLogging(c *call) error {
	l, err := parsed(c, s3.ParseLogging)
	if err != nil {
		return err
	}
	var kept []byte
	if l != nil {
		source, err := c.access(c.bucket)
		if err != nil {
			return err
		}
		if err := c.checkLogTarget(l, source.Owner); err != nil {
			return err
		}
		var w s3.Writer
		w.Logging(l)
		kept = w.B
	} else { // the owner may remove the target next
		c.s.accessLog.DeliverBucket(c.ctx, c.bucket)
	}
	if err := c.backend().PutSetting(c.ctx, string(c.bucket), settingLogging, kept); err != nil {
		return withBucket(err, c.bucket)
	}
	if err := c.confirmExport(auditexport.AccessLog(kept)); err != nil {
		return err
	}
	return c.empty(http.StatusOK)
}

func (c *call) checkLogTarget(l *s3.Logging, owner string) error {
	refuse := func(why string) error {
		return s3.E(s3.InvalidTargetBucketForLogging, why).With("TargetBucket", l.Bucket)
	}
	name, err := s3.ParseBucket(l.Bucket)
	if err != nil {
		return refuse("The target bucket for logging does not exist")
	}
	target, err := c.access(name)
	if err != nil {
		if s3.Classify(err).Code == s3.NoSuchBucket {
			return refuse("The target bucket for logging does not exist")
		}
		return err
	}
	if target.Owner != owner {
		return refuse("The owner for the bucket to be logged and the target bucket must be the same.")
	}
	is, err := c.s.isAuditBucket(c.ctx, &target.Access)
	if is {
		return refuse("The target is an audit bucket, to which only the audit log writes: name another.")
	}
	return err
}
