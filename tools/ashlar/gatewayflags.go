package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"ashlar/s3gw/changes"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// bucketClient returns a client of the gateway, and the bucket that an argument names.
func (e *endpointFlags) bucketClient(arg string) (c *signed.Client, bucket string, err error) {
	bucket = strings.TrimSuffix(strings.TrimPrefix(arg, "s3://"), "/")
	if _, err := s3.ParseBucket(bucket); err != nil {
		return nil, "", withCode(exitUsage, fmt.Errorf("%q is no name of a bucket: want one such as photos, without a path", arg))
	}
	c, err = e.signedClient()
	return c, bucket, err
}

func (e *endpointFlags) signedClient() (*signed.Client, error) {
	access, secret, err := e.keys()
	c := &signed.Client{Endpoint: e.url, Keys: signed.Keys{AccessKey: access, SecretKey: secret, Region: e.region}}
	if c.AccessKey == os.Getenv("AWS_ACCESS_KEY_ID") {
		c.Token = os.Getenv("AWS_SESSION_TOKEN")
	}
	return c, err
}

// momentFlag is a time, local unless it names a zone, or how long ago it was.
type momentFlag struct{ at *time.Time }

func (momentFlag) Type() string { return "time" }

func (f momentFlag) String() string {
	if f.at == nil || f.at.IsZero() {
		return ""
	}
	return f.at.Format(time.RFC3339Nano)
}

func (f momentFlag) Set(text string) error {
	if ago, err := changes.ParseSpan(text); err == nil {
		*f.at = time.Now().Add(-ago)
		return nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), time.Local); err == nil {
			if !at.After(time.Time{}) || at.After(store.LastDate) { // the zero time stands for none
				return errors.New("want a time after 0001-01-01T00:00:00Z and up to the year 9999, in UTC")
			}
			*f.at = at
			return nil
		}
	}
	return fmt.Errorf("want how long ago, such as 90m or 7d, or a time such as %q", time.Now().Format("2006-01-02 15:04"))
}
