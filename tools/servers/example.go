package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

const (
	examplePage  = "docs/start/install-example.md"
	identityPage = "docs/tasks/identity.md"
)

// exampleSteps follow the example installation, which has complete files instead of edited ones.
func (c *cluster) exampleSteps() []step {
	return []step{
		{"the package is installed", func(context.Context) error { return c.install() }},
		{"placement members start", func(context.Context) error { return c.exampleMembers() }},
		{"hosts claim their disks and start", func(context.Context) error { return c.exampleHosts() }},
		{"gateways start", func(context.Context) error { return c.exampleGateways() }},
		{"ashlar status says HEALTHY, and what the cluster survives", func(ctx context.Context) error { return c.exampleStatus(ctx, "any 2 disks, any 1 host, or any 1 zone") }},
		{"objects are stored and read", func(context.Context) error { return c.store(c.servers[0].s3()) }},
		{"only S3 answers without a certificate", func(context.Context) error { return c.strangers() }},
		{"a user is limited to one bucket", func(context.Context) error { return c.exampleUser() }},
		{"a disk dies and is replaced, and the objects are read", c.replace},
	}
}

// paste runs a block of the example on a server, with this rig's addresses and disks.
func (c *cluster) paste(s *server, block []string) error {
	script := fmt.Sprintf("set -e\nNAME=%c1 ADDRESS=%s\n%s", 'a'+c.number(s), s.ip, strings.Join(block, "\n"))
	_, err := s.sh(strings.NewReplacer(`["auto"]`, `["/dev/loop*"]`,
		"expect-disks = 12", fmt.Sprint("expect-disks = ", len(c.servers)*len(s.disks))).Replace(c.addresses(s, script)))
	return err
}

// exampleService writes a service's file, obtains its certificate and starts it.
func (c *cluster) exampleService(s *server, file []string, role string, start []string) error {
	if err := c.paste(s, file); err != nil {
		return err
	}
	if _, err := c.join(s, role); err != nil {
		return err
	}
	return c.paste(s, start)
}

func (c *cluster) exampleMembers() error {
	page := c.manual.members
	return c.inTurn(func(s *server) error { return c.exampleService(s, page[0], "placement", page[1][1:]) })
}

func (c *cluster) exampleHosts() error {
	return c.each(func(s *server) error { return c.exampleService(s, c.manual.hosts[0], "storage", c.manual.hosts[1]) })
}

func (c *cluster) exampleGateways() error {
	first := map[string]string{} // the secret files of the first server
	for _, s := range c.servers {
		if err := c.paste(s, c.manual.gateways[0]); err != nil {
			return err
		}
		for _, file := range []string{"/etc/ashlar/root.secret", "/etc/ashlar/keyring"} {
			err := s.change(file, func(own string) (string, error) {
				first[file] = cmp.Or(first[file], own)
				return first[file], nil
			})
			if err != nil {
				return err
			}
		}
		if err := c.exampleService(s, c.manual.gateways[1], "gateway", c.manual.gateways[2]); err != nil {
			return err
		}
	}
	c.secret = first["/etc/ashlar/root.secret"]
	command := "ashlar cert https-ca"
	for _, s := range c.servers {
		s.endpoint = "https://" + s.ip + ":9443"
		command += " " + s.ip // unlike the manual's, these addresses are not private
	}
	ca, err := c.servers[0].sh(command)
	if err != nil {
		return err
	}
	return os.WriteFile(c.certificate(), []byte(ca), 0o644)
}

func (c *cluster) exampleStatus(ctx context.Context, survives string) error {
	if err := c.healthy(ctx); err != nil {
		return err
	}
	out, err := c.servers[1].sh("ashlar status")
	if err == nil && (!strings.Contains(out, survives) || strings.Contains(out, "unauthenticated")) {
		err = fmt.Errorf("the status differs from what the manual promises:\n%s", out)
	}
	return err
}

func (c *cluster) exampleUser() error {
	s := c.servers[0]
	if err := c.aws(s.s3(), "mb", "s3://photos"); err != nil {
		return err
	}
	out, err := s.sh("set -e\n" + strings.Join(c.manual.user[0], "\n"))
	if err != nil {
		return err
	}
	return c.limitedToPhotos(s, out)
}

// limitedToPhotos checks that the access key in out may use the bucket photos, and no other.
func (c *cluster) limitedToPhotos(s *server, out string) error {
	key := regexp.MustCompile(`(?s)AWS_ACCESS_KEY_ID=(\S+).*AWS_SECRET_ACCESS_KEY=(\S+)`).FindStringSubmatch(out)
	if key == nil {
		return fmt.Errorf("no access key was printed: %s", out)
	}
	if err := c.awsAs(key[1], key[2], s.s3(), "cp", examplePage, "s3://photos/"); err != nil {
		return err
	}
	if err := c.awsAs(key[1], key[2], s.s3(), "ls", "s3://first/"); err == nil || !strings.Contains(err.Error(), "AccessDenied") {
		return errors.Join(errors.New("the user is not denied another bucket"), err)
	}
	return nil
}
