package s3gw

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/events/notifytarget"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func getNotification(c *call) error {
	config, err := c.s.backend.Notification(c.ctx, string(c.bucket))
	if err != nil {
		return withBucket(err, c.bucket)
	}
	return c.xml(http.StatusOK, func(w *s3.Writer) { w.Notification(config) })
}

// putNotification stores a configuration whose targets this gateway has. A test is queued
// for them like every event, unless the client does not want it: they may be away.
func putNotification(c *call) error {
	config, err := parsed(c, s3.ParseNotification)
	if err != nil {
		return err
	}
	if config != nil {
		for i := range config.Rules {
			if err := c.checkTarget(&config.Rules[i]); err != nil {
				return err
			}
		}
	}
	test := !strings.EqualFold(c.header("X-Amz-Skip-Destination-Validation"), "true")
	if err := c.backend().SetNotification(c.ctx, string(c.bucket), config, test); err != nil {
		return withBucket(err, c.bucket)
	}
	if err := c.confirmExport(auditexport.Notification(config)); err != nil {
		return err
	}
	return c.empty(http.StatusOK)
}

// checkTarget refuses an ARN that is none of a target of this gateway.
func (c *call) checkTarget(rule *notify.Rule) error {
	arn := cmp.Or(rule.MinIOARN(), rule.ARN)
	region, name, kind, err := notify.ParseARN(rule.ARN)
	_, atMinIO, ofMinIO := notify.FromMinIO(arn)
	if ofMinIO {
		region = atMinIO
	}
	if err == nil && (c.s.minio || !ofMinIO) && (region == "" || region == c.s.region || c.s.anyRegion) {
		for i := range c.s.targets {
			if t := &c.s.targets[i]; t.Name == name && t.Kind == kind {
				if ok, err := c.mayNotify(name); ok || err != nil {
					return err
				}
			}
		}
	}
	return s3.E(s3.InvalidArgument, "Unable to validate the following destination configurations").
		With("ArgumentName", arn).With("ArgumentValue", "The destination is not among those that the operator declared.")
}

// originate says in whose request what follows is done, for those who are told.
func (c *call) originate() {
	if c.r.Method == http.MethodGet || c.r.Method == http.MethodHead {
		return
	}
	o := &metadb.Origin{Principal: c.who.ID, Request: c.id, Host: c.s.hostID, Source: c.client.IP(), Operation: c.route.op, Actor: c.who.ARN}
	if c.who.Kind == iam.Anonymous {
		o.Principal, o.Actor = string(iam.Anonymous), string(iam.Anonymous)
	}
	c.origin = o
}

// openTargets opens what is declared. The caller calls end when nobody sends any more.
func openTargets(list []courier.Config, region string) (targets map[string]store.Deliver, end func(), err error) {
	targets, end, problems := notifytarget.Open(list, region)
	for i, problem := range problems {
		problems[i] = invalid("notify", problem)
	}
	return targets, end, errors.Join(problems...)
}
