package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/diskmgr"
)

const replaceHeading = "Replace a failed disk"

// restart restarts a gateway as the page says of upgrades.
func (c *cluster) restart(ctx context.Context) error {
	return c.reading(func() error {
		_, err := c.servers[1].sh("systemctl restart ashlar-gateway")
		return err
	})
}

// reboot boots the last server again while the objects are read, and reads them through it.
func (c *cluster) reboot(ctx context.Context) error {
	s := c.servers[len(c.servers)-1]
	err := c.reading(func() error {
		if err := s.reboot(ctx, c.net, c.deb); err != nil {
			return err
		}
		return c.healthy(ctx)
	})
	if err != nil {
		return err
	}
	return c.read(c.endpoints()...)
}

// hang stops a daemon's process, and waits until systemd has put another in its place.
func (c *cluster) hang(ctx context.Context) error {
	s := c.servers[1]
	if _, err := s.sh("systemctl kill --signal STOP ashlar-daemon"); err != nil {
		return err
	}
	if err := c.read(c.servers[0].s3()); err != nil {
		return err
	}
	err := until(ctx, 2*time.Minute, func() error {
		out, err := s.sh("systemctl show --property NRestarts,ActiveState ashlar-daemon")
		if err == nil && (strings.Contains(out, "NRestarts=0") || !strings.Contains(out, "ActiveState=active")) {
			err = errors.New("the watchdog has not started the daemon again: " + out)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := c.healthy(ctx); err != nil {
		return err
	}
	return c.read(c.endpoints()...)
}

// replace lets a disk of a server die and gives it a new one. The server has no certificate for
// commands at first, and without one the new disk must be left alone.
func (c *cluster) replace(ctx context.Context) error {
	s := c.servers[1]
	line := c.manual.replace[1][0]
	bay := slices.IndexFunc(s.disks, func(d *disk) bool {
		properties, _ := diskmgr.UdevProperties(s.path(d.path)) // a disk that cannot be read has no label
		return slices.Contains(properties, "ID_FS_LABEL="+line[strings.LastIndex(line, " ")+1:])
	})
	if bay < 0 {
		return fmt.Errorf("%s has no disk for %q", s.name, line)
	}
	old := s.disks[bay]
	if err := old.die(); err != nil {
		return err
	}
	if err := c.read(c.endpoints()...); err != nil {
		return err
	}
	if err := s.exchange(bay, c.dir); err != nil {
		return err
	}
	err := until(ctx, 2*time.Minute, func() error {
		_, err := s.sh(line) // says that the disk still serves, until the quorum knows that it is dead
		if err != nil && strings.Contains(err.Error(), "a certificate with the role operator") {
			return nil
		}
		return fmt.Errorf("a server without the operator's certificate is not told so: %v", err)
	})
	if err != nil {
		return err
	}
	if _, err := c.join(s, "operator"); err != nil {
		return err
	}
	out, err := s.sh(line + " 2>&1")
	if err != nil {
		return err
	}
	if err := errors.Join(c.shown(disksPage, replaceHeading, 1, out), c.healthy(ctx)); err != nil {
		return err
	}
	return c.read(c.endpoints()...)
}
