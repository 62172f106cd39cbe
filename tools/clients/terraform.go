package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

// terraform sends the requests of Terraform's AWS provider for a configuration that has
// every resource of a bucket: apply, the reads of the next plan, destroy.
type terraform struct {
	ctx    context.Context
	client *s3.Client
	// bucket has all resources but the lock, which is on locked; logs takes the access log.
	bucket, locked, logs string
	// queue is the ARN of a target of notifications; empty: the configuration names none.
	queue string
}

// resource is one block of the configuration besides aws_s3_bucket.
type resource struct {
	name    string
	create  func() error
	destroy func() error
	// read returns what the provider compares with want, which is what was configured.
	read func() (any, error)
	want any
	// absent is the error code that a bucket without this resource may return.
	absent string
}

func (s *suite) checkTerraform() {
	ctx, cancel := context.WithTimeout(s.ctx, sdkTimeout)
	defer cancel()
	t := &terraform{ctx: ctx, client: s.asAdmin().sdk(), bucket: s.bucket("b"), locked: s.bucket("lock"), logs: s.bucket("logs"), queue: s.queue}
	buckets := []struct{ name, bucket string }{{"aws_s3_bucket", t.bucket}, {"aws_s3_bucket with a lock", t.locked}, {"aws_s3_bucket for logs", t.logs}}
	for _, b := range buckets {
		defer s.undisturbed().deleteBucket(b.bucket)
		err := t.createBucket(b.bucket)
		s.check("apply: "+b.name, err)
		if err != nil {
			return
		}
	}
	resources := slices.Concat(t.accessResources(), t.dataResources(), t.objectResources())
	s.check("apply: a new bucket is read without them", readAbsent(resources))
	for _, r := range resources {
		err := r.create()
		if err == nil {
			err = r.asConfigured()
		}
		s.check("apply: "+r.name, err)
	}
	for _, r := range resources {
		s.check("next plan: "+r.name, r.asConfigured())
	}
	s.check("next plan: aws_s3_bucket", t.readBucket())
	for _, r := range slices.Backward(resources) {
		s.check("destroy: "+r.name, r.destroy())
	}
	s.check("destroy: the bucket is read without them", readAbsent(resources))
	for _, b := range buckets {
		s.check("destroy: "+b.name, t.destroyBucket(b.bucket))
	}
}

// readAbsent reads resources that are not there, or have their defaults.
func readAbsent(resources []resource) error {
	var all error
	for _, r := range resources {
		if _, err := r.read(); err != nil && !hasCode(err, r.absent) {
			all = errors.Join(all, fmt.Errorf("%s: %w", r.name, err))
		}
	}
	return all
}

func (r resource) asConfigured() error {
	got, err := r.read()
	if err == nil && !reflect.DeepEqual(got, r.want) {
		err = fmt.Errorf("read was %s, configured is %s", shown(got), shown(r.want))
	}
	return err
}

// createBucket asks first whether there is such a bucket: in us-east-1 it is no error to
// create one's own again.
func (t *terraform) createBucket(bucket string) error {
	if err := t.absentBucket(bucket); err != nil {
		return err
	}
	_, err := t.client.CreateBucket(t.ctx, &s3.CreateBucketInput{
		Bucket: &bucket, ACL: types.BucketCannedACLPrivate, ObjectLockEnabledForBucket: aws.Bool(bucket == t.locked),
		CreateBucketConfiguration: &types.CreateBucketConfiguration{Tags: bucketTags},
	})
	if err != nil {
		return err
	}
	_, err = t.client.HeadBucket(t.ctx, &s3.HeadBucketInput{Bucket: &bucket})
	return err
}

func (t *terraform) absentBucket(bucket string) error {
	_, err := t.client.HeadBucket(t.ctx, &s3.HeadBucketInput{Bucket: &bucket})
	if !hasCode(err, "NotFound") {
		return fmt.Errorf("HeadBucket of no bucket: want NotFound, got %v", err)
	}
	return nil
}

func (t *terraform) destroyBucket(bucket string) error {
	if _, err := t.client.DeleteBucket(t.ctx, &s3.DeleteBucketInput{Bucket: &bucket}); err != nil {
		return err
	}
	return t.absentBucket(bucket)
}

// readBucket reads what aws_s3_bucket tells of a bucket and no other resource sets here.
func (t *terraform) readBucket() error {
	b := &t.bucket
	head, err := t.client.HeadBucket(t.ctx, &s3.HeadBucketInput{Bucket: b})
	if err != nil {
		return err
	}
	acl, err := t.client.GetBucketAcl(t.ctx, &s3.GetBucketAclInput{Bucket: b})
	if err != nil {
		return err
	}
	payer, err := t.client.GetBucketRequestPayment(t.ctx, &s3.GetBucketRequestPaymentInput{Bucket: b})
	if err != nil {
		return err
	}
	if aws.ToString(head.BucketRegion) == "" || len(acl.Grants) != 1 || payer.Payer != types.PayerBucketOwner {
		return fmt.Errorf("read was region %s, grants %s, payer %q", shown(head.BucketRegion), shown(acl.Grants), payer.Payer)
	}
	if _, err := t.client.GetBucketAccelerateConfiguration(t.ctx, &s3.GetBucketAccelerateConfigurationInput{Bucket: b}); err != nil {
		return err
	}
	_, err = t.client.GetBucketReplication(t.ctx, &s3.GetBucketReplicationInput{Bucket: b})
	if !hasCode(err, "ReplicationConfigurationNotFoundError") {
		return fmt.Errorf("GetBucketReplication: %v", err)
	}
	return nil
}

func hasCode(err error, code string) bool {
	var rejection smithy.APIError
	return errors.As(err, &rejection) && rejection.ErrorCode() == code
}

var noValue = regexp.MustCompile(`"\w+":null,?`)

// shown formats a value of the SDK: what its pointers point to, and only what is set.
func shown(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return noValue.ReplaceAllString(string(text), "")
}

// send returns a step that sends a request.
func send[In, Out any](t *terraform, call func(context.Context, *In, ...func(*s3.Options)) (*Out, error), in In) func() error {
	return func() error {
		_, err := call(t.ctx, &in)
		return err
	}
}

// read returns a step that sends a request and selects a value from its response.
func read[In, Out any](t *terraform, call func(context.Context, *In, ...func(*s3.Options)) (*Out, error), in In, pick func(*Out) any) func() (any, error) {
	return func() (any, error) {
		out, err := call(t.ctx, &in)
		if err != nil {
			return nil, err
		}
		return pick(out), nil
	}
}
