package main

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"time"
)

const backupPage = "docs/tasks/backup.md"

var nextSystemctl = regexp.MustCompile(`(?m)^Next: +(systemctl [^;]+);`)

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
	keys := keysLine.FindStringSubmatch(out)
	if err != nil || keys == nil {
		return errors.Join(err, errors.New("setup printed no keys: "+out))
	}
	c.secret = keys[2]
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
	out, err := s.sh(strings.Join(blocks[1], " && "))
	if next := nextSystemctl.FindStringSubmatch(out); next != nil {
		_, err = s.sh(next[1] + " && ashlar recover")
	}
	if err != nil {
		return err
	}
	return until(ctx, time.Minute, func() error { return c.read(s.s3()) })
}

// restoreElsewhere unpacks that archive on what a new installation of the package leaves.
func (c *cluster) restoreElsewhere(s *server) error {
	blocks, err := commands(backupPage, "A server")
	if err == nil {
		err = s.loseSystemDisk()
	}
	if err != nil {
		return err
	}
	const erase = "rm -r /srv/ashlar /etc/systemd/system/ashlar-daemon.service.d && systemctl daemon-reload && "
	if _, err := s.sh(erase + strings.Join(blocks[2], " && ") + " --yes"); err != nil {
		return err
	}
	return c.read(s.s3())
}
