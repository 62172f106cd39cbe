package main

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"time"
)

const backupPage = "docs/tasks/backup.md"

var nextCommand = regexp.MustCompile(`(?m)^Next: +((?:systemctl|chown) [^;,]+);`) // advice with a comma is prose

// setupInDirectory erases the server's store, and gives it one in /srv/ashlar with objects.
func (c *cluster) setupInDirectory(s *server) error {
	if _, err := s.sh(`eval "$(ashlar setup --start-over --yes 2>&1 | grep -o 'ashlar setup --start-over --accept-erasure [^ ]*')"`); err != nil {
		return err
	}
	device := s.disks[0].path
	if _, err := run("mkfs.ext4", "-qF", device); err != nil {
		return err
	}
	out, err := s.sh("mount " + device + " /srv && mkdir /srv/ashlar && ashlar setup --yes --disk /srv/ashlar 2>&1")
	if err := errors.Join(err, c.adopt(s, out)); err != nil {
		return err
	}
	return c.store(s.s3())
}

// restoreArchive follows the manual: it saves the server, deletes the objects, and unpacks the archive over it.
func (c *cluster) restoreArchive(ctx context.Context, s *server) error {
	blocks, err := commands(backupPage, "A server")
	if err != nil {
		return err
	}
	if _, err := s.sh(strings.Join(blocks[0], " && ")); err != nil {
		return err
	}
	if err := until(ctx, time.Minute, func() error { return c.aws(s.s3(), "rm", "--recursive", "s3://first/") }); err != nil {
		return err
	}
	return c.restore(ctx, s, strings.Join(blocks[1], " && "))
}

// restore runs a line that ends with `ashlar recover`, does what that advises, and reads and writes the objects.
func (c *cluster) restore(ctx context.Context, s *server, line string) error {
	out, err := s.sh(line)
	for range 2 { // the owners, and then the files and directories
		if next := nextCommand.FindStringSubmatch(out); next != nil {
			out, err = s.sh(next[1] + " && ashlar recover")
		}
	}
	if err != nil {
		return err
	}
	return until(ctx, time.Minute, func() error {
		if err := c.read(s.s3()); err != nil {
			return err
		}
		return c.aws(s.s3(), "cp", "--recursive", c.dir+"/objects", "s3://first/") // a read-only disk serves reads too
	})
}

// restoreElsewhere unpacks that archive on what a new installation of the package leaves.
func (c *cluster) restoreElsewhere(ctx context.Context, s *server) error {
	blocks, err := commands(backupPage, "A server")
	if err == nil {
		err = s.loseSystemDisk()
	}
	if err != nil {
		return err
	}
	const erase = "rm -r /srv/ashlar /etc/systemd/system/ashlar-daemon.service.d && systemctl daemon-reload && "
	return c.restore(ctx, s, erase+strings.Join(blocks[1], " && "))
}

// restoreWithoutOwners leaves the files as `cp -r` does. systemd corrects a state directory only if its top has
// another owner.
func (c *cluster) restoreWithoutOwners(ctx context.Context, s *server) error {
	return c.restore(ctx, s, `systemctl stop 'ashlar-*' && chown -R root:root /etc/ashlar /var/lib/ashlar/*/* /srv/ashlar &&
systemctl start --no-block ashlar.target && ashlar recover`)
}
