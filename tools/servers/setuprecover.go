package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

const (
	recoveryPage    = "docs/tasks/recovery.md"
	recoveryHeading = "A server's system disk"
	nothingWritten  = `test -z "$(find /etc/ashlar /var/lib/ashlar -type f)"`
)

// loseSystemDisk leaves what a new installation of the package would, and copies in /root.
func (s *server) loseSystemDisk() error {
	line := `set -e; systemctl kill --signal KILL ashlar-{placement,daemon,gateway}; systemctl stop ashlar.target ashlar-{placement,daemon,gateway}
rm -rf saved; cp -a /etc/ashlar saved; install -m 600 saved/keyring keyring; rm -rf /etc/ashlar/* /var/lib/ashlar/*`
	for _, d := range s.disks {
		line += "; chgrp root " + d.path
	}
	_, err := s.sh(line)
	return err
}

func (c *cluster) recoverSingle(s *server) error {
	if err := s.loseSystemDisk(); err != nil {
		return err
	}
	_, err := s.sh(`set -e; ashlar setup --yes 2>&1 | grep -e 'setup --recover'
(ashlar recover || test $? = 3) | grep '^Next: .*ashlar setup --recover'
(umask 077; echo "sse-s3 first $(openssl rand -base64 32)" > wrong)
code=0; ashlar setup --yes --recover --keyring wrong || code=$?; test $code = 3; ` + nothingWritten)
	if err != nil {
		return err
	}
	out, err := s.sh("ashlar setup --yes --recover --keyring keyring")
	if err := errors.Join(err, c.adopt(s, out)); err != nil {
		return err
	}
	if err := errors.Join(c.read(s.s3()), s.loseSystemDisk()); err != nil {
		return err
	}
	if _, err := c.setup(s, recoveryHeading, recoveryPage, 0, c.secret); err != nil {
		return err
	}
	_, err = s.sh("ashlar recover")
	return errors.Join(err, c.read(s.s3()), c.setupAgain(s))
}

func (c *cluster) httpsLater(s *server) error {
	if _, err := c.setup(s, certbotHeading, httpsPage, 0, ""); err != nil {
		return err
	}
	return c.read("https://" + s.ip)
}

// recoverSaved also starts the services first, as a reboot would.
func (c *cluster) recoverSaved(s *server) error {
	if err := s.loseSystemDisk(); err != nil {
		return err
	}
	if _, err := s.sh(`cp -a saved/. /etc/ashlar && systemctl start --no-block ashlar.target && sleep 5 &&
(ashlar recover || test $? = 3) | grep '^Next: .*ashlar setup --recover' && ashlar setup --recover --yes`); err != nil {
		return err
	}
	return errors.Join(c.read("https://"+s.ip), c.setupAgain(s))
}

func (c *cluster) moveAndBack(s *server) error {
	_, err := s.sh(fmt.Sprintf(`ashlar setup --yes --address 127.0.0.2 && ! grep -F %s: /etc/ashlar/*.toml && ashlar setup --yes --address %[1]s`, s.ip))
	if err != nil {
		return err
	}
	return c.read(s.s3())
}

func (c *cluster) startOver(s *server) error {
	out, err := s.sh(`ashlar setup --start-over --yes 2>&1; test $? = 3 && systemctl is-active --quiet ashlar-daemon`)
	erase := regexp.MustCompile(`ashlar setup --start-over --accept-erasure \S+`).FindString(out)
	if err != nil || erase == "" || !strings.Contains(out, "OBJECTS") {
		return errors.Join(err, errors.New("it does not say what is lost, and how to agree: "+out))
	}
	if err := c.shown(portsPage, "Start over", 0, out); err != nil {
		return err
	}
	if _, err := s.sh(erase); err != nil {
		return err
	}
	if _, err := c.setup(s, "Install", singlePage, 1, ""); err != nil {
		return err
	}
	_, err = s.sh("ashlar bucket create first")
	return err
}

func (c *cluster) recoverOneOfThree(ctx context.Context) error {
	lost := c.servers[0]
	if err := lost.loseSystemDisk(); err != nil {
		return err
	}
	if _, err := lost.sh(`ashlar setup --recover --yes --keyring keyring; test $? = 3 && ` + nothingWritten); err != nil {
		return err
	}
	// A server that still counts as running cannot be recovered.
	err := until(ctx, time.Minute, func() error {
		_, err := c.servers[1].sh("ashlar status | grep HOST_DOWN")
		return err
	})
	if err != nil {
		return err
	}
	out, err := c.servers[1].sh("ashlar setup")
	if err != nil {
		return err
	}
	if _, err := c.setup(lost, recoveryHeading, recoveryPage, 1, joinToken.FindString(out)); err != nil {
		return err
	}
	return errors.Join(c.threeOfEach(ctx), c.setupAgain(lost))
}
