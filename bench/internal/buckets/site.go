package buckets

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar/bench/measure"
	"ashlar/bench/s3"
)

// Cluster is an empty cluster that nothing else uses.
type Cluster interface {
	// Client returns a new connection with the root key.
	Client() (*s3.Client, error)
	Usage() (measure.Usage, error)
}

const connections = 256

// site is a cluster with one bucket for each access key. Object i belongs to bucket and user i,
// modulo their number.
type site struct {
	Cluster
	keys    []accessKey
	objects int
}

type accessKey struct {
	ID     string `xml:"CreateAccessKeyResult>AccessKey>AccessKeyId"`
	Secret string `xml:"CreateAccessKeyResult>AccessKey>SecretAccessKey"`
}

type operation func(s *site, c *s3.Client, i int) error

// name is that of a bucket and its user. Consecutive ones are far apart in the directory.
func name(i int) string { return fmt.Sprintf("t%08x", uint32(i)*2654435761) }

func (s *site) path(i int) string { return "/" + name(i%len(s.keys)) + "/" + name(i) }

// run calls op for the numbers from first up to end.
func (s *site) run(ctx context.Context, first, end int, op operation) error {
	var taken atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range min(connections, end-first) {
		group.Go(func() error {
			c, err := s.Client()
			if err != nil {
				return err
			}
			defer c.Close()
			for ctx.Err() == nil {
				i := first + int(taken.Add(1)) - 1
				if i >= end {
					break
				}
				if err := op(s, c, i); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return group.Wait()
}

func (s *site) createBucket(c *s3.Client, i int) error {
	_, err := c.Do("PUT", "/"+name(i), "")
	return err
}

// createUser creates a user who may read one bucket, and an access key.
func (s *site) createUser(c *s3.Client, i int) error {
	user := "UserName=" + name(i)
	policy := `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::` + name(i) + `/*"}}`
	if _, err := c.IAM("CreateUser", user); err != nil {
		return err
	}
	if _, err := c.IAM("PutUserPolicy", user+"&PolicyName=read&PolicyDocument="+s3.Escape(policy, false)); err != nil {
		return err
	}
	body, err := c.IAM("CreateAccessKey", user)
	if err != nil || i >= len(s.keys) {
		return err
	}
	return xml.Unmarshal(body, &s.keys[i])
}

func (s *site) put(c *s3.Client, i int) error {
	_, err := c.Do("PUT", s.path(i), "")
	return err
}

// getAmong reads up to n objects in turn, each as its user.
func getAmong(n int) operation {
	return func(s *site, c *s3.Client, i int) error {
		i %= min(n, s.objects)
		key := s.keys[i%len(s.keys)]
		c.SetKey(key.ID, key.Secret)
		_, err := c.Do("GET", s.path(i), "")
		return err
	}
}

func (s *site) listBuckets(c *s3.Client, _ int) error {
	return fullPage(c.Do("GET", "/", fmt.Sprint("max-buckets=", Few)))
}

func (s *site) listUsers(c *s3.Client, _ int) error {
	return fullPage(c.IAM("ListUsers", fmt.Sprint("MaxItems=", Few)))
}

func fullPage(body []byte, err error) error {
	if n := bytes.Count(body, []byte("<Bucket>")) + bytes.Count(body, []byte("<UserName>")); err == nil && n != Few {
		return fmt.Errorf("the page has %d entries, want %d", n, Few)
	}
	return err
}
