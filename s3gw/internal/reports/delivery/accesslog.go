package delivery

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"strings"
	"time"

	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/objectdata/copybody"
	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// LogPrincipal is the service that delivers access logs, as policies name it.
const LogPrincipal = "logging.s3.amazonaws.com"

// DeliverLog is accesslog.Config.Deliver. It writes to the destination that the bucket names now. If its
// logging was turned off meanwhile, or it was deleted, it writes to the one that the lines were logged for.
func (s *Service) DeliverLog(ctx context.Context, logged store.Access, day string, lines []byte) error {
	rec, err := s.Store.Access(ctx, logged.Name)
	if err != nil && !errors.Is(err, store.ErrNoSuchBucket) {
		return err
	}
	deleted := err != nil || rec.ID != logged.ID
	ended := deleted || rec.Setting(accesslog.Setting) == nil
	if ended {
		rec = logged
	}
	source, export := s.Parse(rec), auditexport.AccessLog(rec.Setting(accesslog.Setting))
	if source.Logging == nil {
		return s3.E(s3.InvalidRequest, "the logging configuration cannot be read")
	}
	if deleted || ended && export.ConfirmedIn(&rec) { // the confirmation has gone with the configuration
		err = nil
	} else {
		err = s.Exports.Check(ctx, &rec, export)
	}
	if errors.Is(err, auditexport.ErrPaused) {
		return s3.E(s3.AccessDenied, err.Error())
	}
	if err != nil {
		return err
	}
	rec, err = s.Store.Access(ctx, source.Logging.Bucket)
	if ended && errors.Is(err, store.ErrNoSuchBucket) {
		return accesslog.ErrUnwanted
	}
	if err != nil {
		return err
	}
	target := s.Parse(rec)
	key := s.logKey(source, day)
	ofAudit, err := s.IsAuditBucket(ctx, &target.Access)
	if err != nil {
		return err
	}
	if ofAudit || target.Owner != source.Owner || !s.AcceptsLog(source, target, key) {
		return s3.E(s3.AccessDenied, "the target bucket is another account's, or does not let logs be delivered")
	}
	return s.Put(ctx, nil, putRequest(target, key, "text/plain"), copybody.Of(lines))
}

// AcceptsLog reports whether a log of source may be put under a key of target.
func (s *Service) AcceptsLog(source, target *Bucket, key string) bool {
	switch target.Policy.Evaluate(s.policyRequest(LogPrincipal, &source.Bucket, target, key, nil)) {
	case policy.Allow:
		return true
	case policy.Deny:
		return false
	}
	return !target.OwnerEnforced && target.ACL.DeliversLogs()
}

// logKey returns a new key for source's lines of a day.
func (s *Service) logKey(source *Bucket, day string) string {
	now, l := s.Now().UTC(), source.Logging
	at := now.Format("2006-01-02-15-04-05")
	key := l.Prefix
	if l.Dates != "" {
		date := now.Format(time.DateOnly)
		if l.Dates == s3.DatesOfEvents {
			date, at = day, day+"-00-00-00"
		}
		key += s.AccountID(source.Owner) + "/" + s.Region + "/" + source.Name + "/" + strings.ReplaceAll(date, "-", "/") + "/"
	}
	var unique [8]byte
	_, _ = rand.Read(unique[:]) // it never fails
	return key + at + "-" + strings.ToUpper(hex.EncodeToString(unique[:]))
}
