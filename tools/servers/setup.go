package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
)

const (
	singlePage     = "docs/start/single-server.md"
	httpsPage      = "docs/reference/https.md"
	certbotHeading = "Use another CA's certificate"
	setupHeading   = "Set up the servers"
)

// certbot makes files as certbot does: links from live/ into archive/, both closed to all but root.
const certbot = `set -e
cd /etc && mkdir -p letsencrypt && cd letsencrypt && mkdir -m 700 live archive && mkdir {live,archive}/s3.example.org
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=s3 -addext subjectAltName=IP:%s \
  -keyout archive/s3.example.org/privkey1.pem -out archive/s3.example.org/fullchain1.pem
for f in privkey fullchain; do ln -s ../../archive/s3.example.org/${f}1.pem live/s3.example.org/$f.pem; done`

var (
	joinToken = regexp.MustCompile(`ashlar-server1\.\S+`)
	trustLine = regexp.MustCompile(`export AWS_CA_BUNDLE=.*`)
	keysLine  = regexp.MustCompile(`export AWS_ENDPOINT_URL=(\S+) .*AWS_SECRET_ACCESS_KEY=(\S+)`)
)

// setupSteps take the first server alone, and then three others, from the package to objects.
func (c *cluster) setupSteps() []step {
	all := c.servers
	return []step{
		{"one server: setup changes nothing without consent", func(context.Context) error { return c.declined(all[0]) }},
		{"one server: setup, with HTTPS from certbot's files, and the first objects", func(context.Context) error { return c.setupSingle(all[0]) }},
		{"one server: setup again changes nothing", func(context.Context) error { return c.setupAgain(all[0]) }},
		{"one server: a bucket and a key for it", func(context.Context) error { return c.bucketAndKey(all[0]) }},
		{"one server: the system disk is lost, and a copy of the keyring or the root secret is enough", func(context.Context) error { return c.recoverSingle(all[0]) }},
		{"one server: HTTPS is added later", func(context.Context) error { return c.httpsLater(all[0]) }},
		{"one server: the system disk is lost, and /etc/ashlar is restored", func(context.Context) error { return c.recoverSaved(all[0]) }},
		{"one server: the address changes", func(context.Context) error { return c.moveAndBack(all[0]) }},
		{"one server: setup starts over", func(context.Context) error { return c.startOver(all[0]) }},
		{"one server: setup with a directory", func(context.Context) error { return c.setupInDirectory(all[0]) }},
		{"one server: an archive is unpacked over it", func(ctx context.Context) error { return c.restoreArchive(ctx, all[0]) }},
		{"one server: the archive is unpacked on a new machine", func(ctx context.Context) error { return c.restoreElsewhere(ctx, all[0]) }},
		{"one server: the files are restored without their owners", func(ctx context.Context) error { return c.restoreWithoutOwners(ctx, all[0]) }},
		{"three servers: setup, two joins, and the first objects", func(context.Context) error {
			_, err := all[0].sh("systemctl stop --no-block ashlar.target")
			c.servers = all[1:]
			return errors.Join(err, c.setupThree())
		}},
		{"three servers: HEALTHY, with three members and three replicas", c.threeOfEach},
		{"three servers: the first daemon, backups and renewals run without its own member", c.withoutOwnMember},
		{"three servers: the first loses its system disk and comes back", c.recoverOneOfThree},
		{"three servers: objects are read and written without the first server", c.withoutFirst},
	}
}

// setup runs the page's command, enters the token if there is one, agrees, and returns what it printed. The disks are in memory,
// so they are measured briefly.
func (c *cluster) setup(s *server, heading, page string, block int, token string) (string, error) {
	out, err := c.setupUnshown(s, heading, page, block, token)
	if err != nil {
		return out, err
	}
	return out, c.shown(page, heading, block, strings.Replace(out, "Token: ", "Token: "+token, 1))
}

// setupUnshown is setup for a run whose output the page does not show.
func (c *cluster) setupUnshown(s *server, heading, page string, block int, token string) (string, error) {
	blocks, err := commands(page, heading)
	if err != nil {
		return "", err
	}
	out, err := s.sh("printf '%s\\n' " + token + " y | " + blocks[block][0] + " --measure 1s 2>&1")
	if err != nil {
		return out, err
	}
	return out, c.adopt(s, out)
}

// adopt gives this machine's client the endpoint, the secret and the CA that setup has printed.
func (c *cluster) adopt(s *server, out string) error {
	keys := keysLine.FindStringSubmatch(out)
	if keys == nil {
		return errors.New("setup printed no keys: " + out)
	}
	s.endpoint, c.secret = keys[1], keys[2]
	line := trustLine.FindString(out)
	if line == "" {
		return nil
	}
	// The line of the latest server is for all. It replaces the earlier ones.
	ca, err := run("env", "HOME="+c.dir, "bash", "-ec", line+`; cat "$AWS_CA_BUNDLE"`)
	if err != nil {
		return err
	}
	return os.WriteFile(c.certificate(), []byte(c.certbot+ca), 0o600)
}

func (c *cluster) declined(s *server) error {
	out, err := s.sh(`ashlar setup </dev/null; test $? = 3 && test -z "$(find /etc/ashlar /var/lib/ashlar -mindepth 1)"`)
	if err == nil && !strings.Contains(out, "Erasure code  2+2") {
		err = errors.New("no erasure code for four disks is proposed: " + out)
	}
	return err
}

func (c *cluster) setupSingle(s *server) error {
	if _, err := s.sh(fmt.Sprintf(certbot, s.ip)); err != nil {
		return err
	}
	if _, err := c.setup(s, certbotHeading, httpsPage, 0, ""); err != nil {
		return err
	}
	trusted, err := os.ReadFile(s.path("/etc/letsencrypt/archive/s3.example.org/fullchain1.pem"))
	if err != nil {
		return err
	}
	c.certbot = string(trusted)
	return errors.Join(os.WriteFile(c.certificate(), trusted, 0o600), c.store(s.s3()), c.read("https://"+s.ip))
}

func (c *cluster) setupAgain(s *server) error {
	const state = "sha256sum /etc/ashlar/{*.toml,keyring,root.secret}; systemctl show -p MainPID ashlar-{placement,daemon,gateway}"
	_, err := s.sh(`before=$(` + state + `) && ashlar setup --json | grep '"changed":false' && test "$before" = "$(` + state + `)" && ashlar config check`)
	return err
}

func (c *cluster) bucketAndKey(s *server) error {
	created, err := s.sh(c.manual.buckets[0][0] + " 2>&1")
	if err != nil {
		return err
	}
	out, err := s.sh(c.manual.buckets[0][1] + " 2>&1")
	return errors.Join(err, c.shown(singlePage, "Buckets and keys", 0, created, out), c.limitedToPhotos(s, out))
}

func (c *cluster) setupThree() error {
	out, err := c.setup(c.servers[0], setupHeading, installPage, 0, "")
	if err != nil {
		return err
	}
	return c.joinTwo(out)
}

// joinTwo takes what setup has printed on the first server.
func (c *cluster) joinTwo(out string) error {
	token := joinToken.FindString(out)
	if token == "" {
		return errors.New("no token for the next server was printed: " + out)
	}
	for _, s := range c.servers[1:3] {
		if _, err := c.setupUnshown(s, setupHeading, installPage, 1, token); err != nil {
			return err
		}
	}
	return c.store(c.servers[2].s3())
}

func (c *cluster) threeOfEach(ctx context.Context) error {
	if err := c.exampleStatus(ctx, "any 1 host"); err != nil {
		return err
	}
	_, err := c.servers[1].sh(`test $(ashlar member list | grep -cE 'leader|voting') = 3 && ashlar shard list | grep server2 | grep server3 | grep -c server4 | grep -x 16`)
	return errors.Join(err, c.read(c.endpoints()...))
}

func (c *cluster) withoutOwnMember(ctx context.Context) error {
	if _, err := c.servers[0].sh("systemctl stop ashlar-placement && timeout 120 systemctl restart ashlar-daemon && ashlar status && timeout 200 systemctl start ashlar-renew ashlar-backup && ls /var/lib/ashlar/backup/*.bak && systemctl start ashlar-placement"); err != nil {
		return err
	}
	return c.healthy(ctx)
}

func (c *cluster) withoutFirst(ctx context.Context) error {
	if _, err := c.servers[0].sh("systemctl mask --runtime ashlar-{placement,daemon,gateway} && systemctl kill --signal STOP ashlar-{placement,daemon,gateway}"); err != nil {
		return err
	}
	return until(ctx, 2*time.Minute, func() error {
		if err := c.aws(c.servers[1].s3(), "cp", "--recursive", c.dir+"/objects", "s3://first/"); err != nil {
			return err
		}
		return c.read(c.servers[2].s3())
	})
}
