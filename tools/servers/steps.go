package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"
)

// step is one line of the output.
type step struct {
	name string
	do   func(context.Context) error
}

// steps are those of a kind of run.
func (c *cluster) steps(kind string) []step {
	boot := step{"the servers boot", func(ctx context.Context) error {
		return c.each(func(s *server) error { return s.boot(ctx, c.net, c.deb) })
	}}
	install := step{"the package is installed", func(context.Context) error { return c.install() }}
	switch kind {
	case upgrade:
		return append([]step{boot}, c.upgradeSteps()...)
	case recovery:
		return append([]step{boot, install}, c.systemDiskSteps()...)
	case setup:
		renew := step{"the servers get new disks", func(ctx context.Context) error {
			return c.each(func(s *server) error { return c.renew(ctx, s) })
		}}
		return slices.Concat([]step{boot, install}, c.systemDiskSteps(), []step{renew}, c.setupSteps())
	case alerts:
		return append([]step{boot}, c.alertSteps()...)
	case example:
		return append([]step{boot}, c.exampleSteps()...)
	}
	steps := []step{
		boot,
		install,
		{"placement members start, with certificates", func(context.Context) error { return c.placement() }},
		{"hosts claim their disks and start", func(context.Context) error { return c.hosts() }},
		{"gateways start", func(context.Context) error { return c.gateways() }},
		{"ashlar status says HEALTHY", c.healthy},
		{"a balancer is put in front", func(context.Context) error { return c.balance() }},
		{"objects are stored and read through the balancer", func(context.Context) error { return c.storeThrough() }},
		{"only S3 and metrics answer without a certificate", func(context.Context) error { return c.strangers() }},
	}
	if kind == short {
		return steps
	}
	if kind == security {
		return append(steps, step{"each way of installing gives a stranger, a disk and a copy what the manual says, and is recovered", c.securityTable})
	}
	return append(steps,
		step{"a gateway restarts, and reads go on", c.restart},
		step{"a server reboots, and reads go on", c.reboot},
		step{"a daemon that hangs is ended by the watchdog, and the objects are read", c.hang},
		step{"a disk dies and is replaced, and the objects are read", c.replace},
	)
}

func (c *cluster) install() error {
	return c.each(func(s *server) error {
		return c.follow(s, c.manual.install[0][1:], "placement") // the first line has built it
	})
}

// configure does on one server what the pages say for a service: its file, its certificate,
// the commands that are its own, and the start.
func (c *cluster) configure(s *server, service, role string, own []string) error {
	check := len(c.manual.start[0]) - 2 // the start follows it
	if err := c.follow(s, c.manual.start[0][:check], service); err != nil {
		return err
	}
	if said, err := s.sh(c.manual.start[0][check]); err == nil || !strings.Contains(err.Error(), "ashlar cert token --role "+role) {
		return errors.Join(errors.New("the check does not ask for a certificate: "+said), err)
	}
	if _, err := c.join(s, role); err != nil {
		return err
	}
	if err := c.follow(s, own, service); err != nil {
		return err
	}
	return c.follow(s, c.manual.start[0][check:], service)
}

// join gets a server the certificate of a role, and returns what the command said. The first
// one creates the certificate authority.
func (c *cluster) join(s *server, role string) (string, error) {
	first := c.servers[0]
	if s == first && role == "placement" {
		return s.sh(c.manual.newCluster[0][0])
	}
	line, err := first.sh(strings.Replace(c.manual.newCluster[1][0], "--role placement", "--role "+role, 1))
	if err != nil {
		return "", err
	}
	return s.sh(line)
}

func (c *cluster) placement() error {
	return c.inTurn(func(s *server) error { return c.configure(s, "placement", "placement", nil) })
}

func (c *cluster) hosts() error {
	return c.each(func(s *server) error {
		return c.configure(s, "daemon", "storage", c.manual.start[1])
	})
}

func (c *cluster) gateways() error {
	return c.inTurn(func(s *server) error {
		if err := c.secrets(s); err != nil {
			return err
		}
		if err := c.keyring(s); err != nil {
			return err
		}
		return c.configure(s, "gateway", "gateway", nil)
	})
}

// keyring creates the keyring on the first gateway and copies it to the others.
func (c *cluster) keyring(s *server) error {
	const file = "/etc/ashlar/keyring"
	if _, err := s.sh("ashlar keyring add --keyring " + file); err != nil {
		return err
	}
	return s.change(file, func(string) (string, error) {
		first, err := os.ReadFile(c.servers[0].path(file))
		return string(first), err
	})
}

// secrets makes the secret of the first access key on one gateway and copies it to the others.
func (c *cluster) secrets(s *server) error {
	if err := c.follow(s, c.manual.secrets[0], "gateway"); err != nil {
		return err
	}
	return s.change("/etc/ashlar/root.secret", func(made string) (string, error) {
		c.secret = cmp.Or(c.secret, made)
		return c.secret, nil
	})
}

func (c *cluster) healthy(ctx context.Context) error {
	return until(ctx, 5*time.Minute, func() error {
		out, err := c.servers[0].sh("ashlar status && ashlar status --check")
		if err == nil && !strings.Contains(out, "HEALTHY") {
			err = errors.New(out)
		}
		return err
	})
}
