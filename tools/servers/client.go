package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// objects are the names and sizes of what is stored: one is larger than a stripe, one is copied.
var objects = map[string]int{"large": 20 << 20, "small": 3000}

// aws runs a command of aws-cli here, outside of the servers.
func (c *cluster) aws(endpoint string, args ...string) error {
	return c.awsAs("ADMIN", strings.TrimSpace(c.secret), endpoint, args...)
}

func (c *cluster) awsAs(accessKey, secret, endpoint string, args ...string) error {
	cmd := exec.Command("aws", append([]string{"--endpoint-url", endpoint, "s3"}, args...)...)
	cmd.Env = append(os.Environ(), "HOME="+c.dir, "AWS_ACCESS_KEY_ID="+accessKey, "AWS_SECRET_ACCESS_KEY="+secret,
		"AWS_DEFAULT_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true", "AWS_CA_BUNDLE="+c.certificate())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("aws s3 %s at %s: %w\n%s", strings.Join(args, " "), endpoint, err, lastLines(string(out), 10))
	}
	return nil
}

// s3 is the endpoint of the server's gateway.
func (s *server) s3() string { return cmp.Or(s.endpoint, "http://"+s.ip+":9000") }

// endpoints are those of all gateways.
func (c *cluster) endpoints() (all []string) {
	for _, s := range c.servers {
		all = append(all, s.s3())
	}
	return all
}

// store makes the objects, and stores and reads them.
func (c *cluster) store(endpoint string) error {
	dir := filepath.Join(c.dir, "objects")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, size := range objects {
		body := make([]byte, size)
		for i := range body {
			body[i] = byte(i * i >> 7)
		}
		if err := os.WriteFile(filepath.Join(dir, name), body, 0o600); err != nil {
			return err
		}
	}
	if err := c.aws(endpoint, "mb", "s3://first"); err != nil {
		return err
	}
	if err := c.aws(endpoint, "cp", "--recursive", dir, "s3://first/"); err != nil {
		return err
	}
	return c.read(endpoint)
}

// read reads the objects at each endpoint.
func (c *cluster) read(endpoints ...string) error {
	back, err := os.MkdirTemp(c.dir, "back-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(back)
	for _, endpoint := range endpoints {
		if err := c.aws(endpoint, "cp", "--recursive", "s3://first/", back); err != nil {
			return err
		}
		for name := range objects {
			want, err := os.ReadFile(filepath.Join(c.dir, "objects", name))
			if err != nil {
				return err
			}
			got, err := os.ReadFile(filepath.Join(back, name))
			if err != nil {
				return err
			}
			if !bytes.Equal(got, want) {
				return fmt.Errorf("%s gives %d bytes that are not those of the object %s", endpoint, len(got), name)
			}
		}
		if err := errors.Join(os.RemoveAll(back), os.Mkdir(back, 0o755)); err != nil {
			return err
		}
	}
	return nil
}

// reading reads the objects through the balancer, over and over, while f runs.
func (c *cluster) reading(f func() error) error {
	done, read := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			if err := c.read(c.balancer()); err != nil {
				read <- fmt.Errorf("through the balancer: %w", err)
				return
			}
			select {
			case <-done:
				read <- nil
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	}()
	err := f()
	close(done)
	return errors.Join(err, <-read)
}
