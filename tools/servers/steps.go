package main

import (
	"context"
	"errors"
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
	if kind == upgrade {
		return append([]step{boot}, c.upgradeSteps()...)
	}
	if kind == setup {
		return append([]step{boot}, c.setupSteps()...)
	}
	if kind == example {
		return append([]step{boot}, c.exampleSteps()...)
	}
	steps := []step{
		boot,
		{"the package is installed", func(context.Context) error { return c.install() }},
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
	return append(steps,
		step{"a gateway restarts, and reads go on", c.restart},
		step{"a server reboots, and reads go on", c.reboot},
		step{"a daemon that hangs is ended by the watchdog, and the objects are read", c.hang},
		step{"a disk dies and is replaced, and the objects are read", c.replace},
	)
}

func (c *cluster) install() error {
	blocks, err := commands(installPage, "Install the package")
	if err != nil {
		return err
	}
	return c.each(func(s *server) error {
		return c.follow(s, blocks[0][1:], "placement") // the first line has built it
	})
}

// configure does on one server what the pages say for a service: its file, its certificate,
// the commands that are its own, and the start.
func (c *cluster) configure(s *server, service, role string, own []string) error {
	start, err := commands(installPage, "Configure and start the services")
	if err != nil {
		return err
	}
	last := len(start[0]) - 1
	if err := c.follow(s, start[0][:last], service); err != nil {
		return err
	}
	said, err := c.join(s, role)
	if err != nil {
		return err
	}
	dir, err := certificateDir(said)
	if err != nil {
		return err
	}
	err = s.change("/etc/ashlar/"+service+".toml", func(text string) (string, error) { return set(text, "tls-dir", dir) })
	if err != nil {
		return err
	}
	if err := c.follow(s, own, service); err != nil {
		return err
	}
	return c.follow(s, start[0][last:], service)
}

// join gets a server the certificate of a role, and returns what the command said. The first
// one makes the authority.
func (c *cluster) join(s *server, role string) (string, error) {
	page, err := commands(securityPage, "A new cluster")
	if err != nil {
		return "", err
	}
	first := c.servers[0]
	if s == first && role == "placement" {
		return s.sh(page[0][0])
	}
	line, err := first.sh(strings.Replace(page[1][0], "--role placement", "--role "+role, 1))
	if err != nil {
		return "", err
	}
	return s.sh(line)
}

func (c *cluster) placement() error {
	for _, s := range c.servers {
		if err := c.configure(s, "placement", "placement", nil); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) hosts() error {
	start, err := commands(installPage, "Configure and start the services")
	if err != nil {
		return err
	}
	return c.each(func(s *server) error {
		return c.configure(s, "daemon", "storage", start[1])
	})
}

func (c *cluster) gateways() error {
	for _, s := range c.servers {
		if err := c.secrets(s); err != nil {
			return err
		}
		if err := c.configure(s, "gateway", "gateway", nil); err != nil {
			return err
		}
	}
	return nil
}

// secrets makes the secret of the first access key on one gateway and copies it to the others.
func (c *cluster) secrets(s *server) error {
	page, err := commands(configurationPage, "Secret files")
	if err != nil {
		return err
	}
	if err := c.follow(s, page[0], "gateway"); err != nil {
		return err
	}
	return s.change("/etc/ashlar/root.secret", func(made string) (string, error) {
		if c.secret == "" {
			c.secret = made
		}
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
