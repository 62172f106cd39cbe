package container

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"ashlar"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/signed"
)

// createBuckets keeps trying, because a store that cannot write must still serve reads.
func (c *container) createBuckets(ctx context.Context) error {
	state := c.Record.Container
	client := c.rootClient()
	for _, bucket := range c.env.buckets {
		name := bucket.Name
		for n := 0; !slices.Contains(state.Buckets, name) || bucket.Access != "" && state.Access[name] != suffixOf(bucket); n++ {
			attempt, cancel := context.WithTimeout(ctx, time.Minute)
			err := c.applyBucket(attempt, client, bucket)
			if signed.HasCode(err, "ReadOnlySite") {
				c.Say("The bucket %s is left as it is, because this site is a standby and gets the primary's buckets.", name)
				err = nil
			}
			cancel()
			if err == nil {
				err = c.noteBucket(bucket)
			} else if ctx.Err() == nil && !errors.Is(err, errCustomPolicy) {
				c.Say("The bucket %s is not ready yet: %v", name, err)
				err = ashlar.Backoff{Min: time.Second, Max: time.Minute}.Sleep(ctx, n)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// noSuffix differs from a private bucket only in that it tolerates a policy of its owner.
const noSuffix = "unset"

func suffixOf(bucket minioserver.Bucket) string {
	if bucket.Implied {
		return noSuffix
	}
	return bucket.Access
}

func (c *container) noteBucket(bucket minioserver.Bucket) error {
	state := c.Record.Container
	if !slices.Contains(state.Buckets, bucket.Name) {
		state.Buckets = append(state.Buckets, bucket.Name)
	}
	if bucket.Access != "" {
		if state.Access == nil {
			state.Access = map[string]string{}
		}
		state.Access[bucket.Name] = suffixOf(bucket)
	}
	state.Creating = ""
	return c.SaveRecord()
}

var errCustomPolicy = errors.New("somebody else has written its policy")

// applyBucket creates a bucket once, and replaces only a policy that the variable has written. Unless this volume has
// seen the suffix change, it never opens a bucket that exists: its owner may have made it private, before an import,
// a recovery or the replacement of this volume.
func (c *container) applyBucket(ctx context.Context, client signed.Client, bucket minioserver.Bucket) error {
	state, name := c.Record.Container, bucket.Name
	create := func() error {
		if err := client.Do(ctx, http.MethodPut, name, nil); !signed.HasCode(err, "BucketAlreadyOwnedByYou") {
			return err
		}
		return nil
	}
	if bucket.Access == "" {
		if client.Do(ctx, http.MethodHead, name, nil) == nil {
			return nil
		}
		return create()
	}
	present, err := readAccess(ctx, client, name)
	if signed.HasCode(err, "NoSuchBucket") {
		if slices.Contains(state.Buckets, name) { // it was deleted
			return nil
		}
		state.Creating, present = name, minioserver.Private
		if err = c.SaveRecord(); err == nil {
			err = create()
		}
	}
	previous := state.Access[name]
	wasPrivate := previous == minioserver.Private || previous == noSuffix
	switch {
	case err != nil || present == bucket.Access:
		return err
	case present == "" && previous != "" && !(wasPrivate && bucket.Implied):
		return denied("MINIO_DEFAULT_BUCKETS has changed for %s, but %w. Set the previous value again, run `mc anonymous set none` on the bucket, and then change the variable",
			name, errCustomPolicy)
	case state.Creating == name && present != "":
	case present != "" && (wasPrivate || present != minioserver.Private):
		c.Say("The bucket %s changes from %s to %s, as MINIO_DEFAULT_BUCKETS asks.", name, present, bucket.Access)
	case bucket.Implied:
		return nil
	default:
		c.Say("The bucket %s exists, so MINIO_DEFAULT_BUCKETS leaves its access as it is. `mc anonymous set` changes that.", name)
		return nil
	}
	call := signed.Call{Method: http.MethodPut, Bucket: name, Query: url.Values{"policy": {""}}, Body: bucket.Policy()}
	if call.Body == nil {
		call.Method = http.MethodDelete
	}
	resp, err := client.Send(ctx, call)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// readAccess is minioserver.AccessOf for a bucket's present policy.
func readAccess(ctx context.Context, client signed.Client, bucket string) (string, error) {
	resp, err := client.Send(ctx, signed.Call{Method: http.MethodGet, Bucket: bucket, Query: url.Values{"policy": {""}}})
	if signed.HasCode(err, "NoSuchBucketPolicy") {
		return minioserver.Private, nil
	} else if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	policy, err := io.ReadAll(io.LimitReader(resp.Body, ashlar.MiB))
	return minioserver.AccessOf(bucket, policy), err
}
