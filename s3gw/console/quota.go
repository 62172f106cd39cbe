package console

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Quotas changes the quota of a bucket, and commits the record of change with it.
type Quotas interface {
	SetAuditedQuota(ctx context.Context, change *audit.Change, name string, q store.Quota) error
}

// setBucketQuota is the permission to change a quota. S3 has no such request, and a bucket's owner
// must not raise its own limit, so only the policies of the root account's users count.
const setBucketQuota = "ashlar:SetBucketQuota"

type unit struct {
	Name  string
	bytes uint64
}

// units are in descending order.
var units = []unit{{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"B", 1}}

type quotaForm struct {
	Amount uint64
	Unit   string
	Units  []unit
}

// QuotaForm returns the size limit in the largest unit that keeps it exact.
func (b bucket) QuotaForm() quotaForm {
	if b.Quota.Bytes == 0 {
		return quotaForm{0, "GiB", units}
	}
	u := units[slices.IndexFunc(units, func(u unit) bool { return b.Quota.Bytes%u.bytes == 0 })]
	return quotaForm{b.Quota.Bytes / u.bytes, u.Name, units}
}

func (v *visit) maySetQuota(bucket string) bool {
	decide := func(action string) policy.Decision { return v.decide(v.id, v.r, action, "arn:aws:s3:::"+bucket) }
	return v.operator && v.Gateway.Quotas != nil && decide(setBucketQuota) == policy.Allow &&
		decide("s3:ListBucket") != policy.Deny && decide("s3:ListBucketVersions") != policy.Deny &&
		v.gatewayAllowsQuota(bucket)
}

// gatewayAllowsQuota asks the gateway, which knows the audit buckets. A missing bucket is for the change to report.
func (v *visit) gatewayAllowsQuota(bucket string) bool {
	if v.Gateway.Authorizer == nil {
		return true
	}
	allowed, err := v.Gateway.Authorizer.Allows(v.r, v.id, v.question(setBucketQuota, bucket))
	return allowed || err != nil && s3.Classify(err).Code == s3.NoSuchBucket
}

func (v *visit) setQuota() error {
	return v.audited(v.r, v.id, audit.Record{Action: setBucketQuota, Bucket: v.query.Get("bucket"), AccessKey: v.signer.AccessKey}, v.changeQuota)
}

func (v *visit) changeQuota(change *audit.Change) error {
	b, err := bucketNamed(v.query.Get("bucket"))
	if err != nil {
		return err
	}
	v.back = link("/bucket", "bucket", b.bucket, "account", v.query.Get("account"))
	if !v.maySetQuota(b.bucket) {
		return denied("Changing a quota needs the permissions " + viewConsole + " and " + setBucketQuota + " in the root account, and no denial to list the bucket. " +
			"An audit bucket also needs ashlar:ManageAuditLog.")
	}
	number := func(field string) (uint64, bool) {
		n, err := strconv.ParseUint(cmp.Or(strings.TrimSpace(v.r.PostFormValue(field)), "0"), 10, 63)
		return n, err == nil
	}
	amount, amountOK := number("amount")
	objects, objectsOK := number("objects")
	at := slices.IndexFunc(units, func(u unit) bool { return u.Name == v.r.PostFormValue("unit") })
	if !amountOK || !objectsOK || at < 0 {
		return badRequest("A quota is a whole number with a unit from the list. Leave a field empty for no limit.")
	}
	overflow, size := bits.Mul64(amount, units[at].bytes)
	if overflow != 0 || size > store.QuotaMax {
		return badRequest("A quota must be below 8 EiB.")
	}
	change.Note("Bytes", strconv.FormatUint(size, 10))
	change.Note("Objects", strconv.FormatUint(objects, 10))
	if err := v.Gateway.Quotas.SetAuditedQuota(v.r.Context(), change, b.bucket, store.Quota{Bytes: size, Objects: objects}); err != nil {
		return err
	}
	v.Log.Info("a quota was set in the console", "bucket", b.bucket, "bytes", size, "objects", objects,
		"access_key", v.signer.AccessKey, "address", v.Proxies.Of(v.r).IP())
	return v.finish(v.back, "saved")
}
