package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net/mail"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	alertsPage   = "docs/tasks/alerts.md"
	mailPackage  = "exim4-daemon-light"
	mailPassword = "5be1c07d-for-mail"
	// alertDelay replaces the default of ten minutes.
	alertDelay = 2 * time.Minute
)

// mailServer makes Exim accept mail on port 587, only with STARTTLS and a password.
const mailServer = `set -e
cd /etc/exim4
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail -addext subjectAltName=DNS:smtp.example.org -keyout key.pem -out cert.pem
chown Debian-exim key.pem
install -d -o mail /srv/mail
cat >exim4.conf <<'END'
primary_hostname = smtp.example.org
keep_environment =
disable_ipv6
daemon_smtp_ports = 587
tls_certificate = /etc/exim4/cert.pem
tls_privatekey = /etc/exim4/key.pem
auth_advertise_hosts = ${if def:tls_in_cipher {*}}
acl_smtp_rcpt = accept authenticated = *
begin routers
all:
  driver = accept
  transport = maildir
begin transports
maildir:
  driver = appendfile
  directory = /srv/mail
  maildir_format
  user = mail
begin authenticators
PLAIN:
  driver = plaintext
  server_prompts = :
  server_condition = ${if eq{$auth3}{` + mailPassword + `}}
END
systemctl restart exim4`

var replaceAdvice = regexp.MustCompile(`(?m)on server2: (ashlar disk replace [^\s;]+)`)

// trial is a cluster whose third server also runs the mail server.
type trial struct {
	*cluster
	seen    map[string]bool // the files of mails
	command string          // from the mail about the disk
}

func (c *cluster) alertSteps() []step {
	t := &trial{cluster: c, seen: map[string]bool{}}
	return []step{
		{"the package is installed", func(context.Context) error { return c.install() }},
		{"three servers: setup, two joins, and the first objects", func(context.Context) error { return t.setUp() }},
		{"ashlar status says HEALTHY", c.healthy},
		{"a mail server starts, with TLS and a password", func(context.Context) error { return t.startMailServer() }},
		{"setup turns on alerts, and its test arrives", t.configure},
		{"a disk dies, and one mail arrives", t.diskDies},
		{"the placement members restart", t.restartMembers},
		{"the command of the mail replaces the disk, and the second mail says so", t.replaceDisk},
		{"two servers stop, and the third reports it", t.twoStop},
		{"they return, and one mail says so", t.twoReturn},
		{"a wrong password fails the test, and shows in the status", t.wrongPassword},
	}
}

func (t *trial) setUp() error {
	out, err := t.setupUnshown(t.servers[0], setupHeading, installPage, 0, "")
	if err != nil {
		return err
	}
	return t.joinTwo(out)
}

func (t *trial) startMailServer() error {
	host := t.servers[2]
	if _, err := host.sh(mailServer); err != nil {
		return err
	}
	cert, err := host.sh("cat /etc/exim4/cert.pem")
	if err != nil {
		return err
	}
	return t.each(func(s *server) error {
		_, err := s.sh(fmt.Sprintf("echo %s smtp.example.org >>/etc/hosts; echo '%s' >ca.pem; echo %s >password", host.ip, cert, mailPassword))
		return err
	})
}

// setCommand is the page's command for mail.
func setCommand() (string, error) {
	blocks, err := commands(alertsPage, "Send alerts by mail")
	if err != nil {
		return "", err
	}
	return fmt.Sprint(blocks[0][0], " --ca-file ca.pem --delay ", alertDelay), nil
}

func (t *trial) configure(ctx context.Context) error {
	line, err := setCommand()
	if err != nil {
		return err
	}
	out, err := t.servers[0].sh(strings.NewReplacer("alert set", "setup", " --", " --alert-").Replace(line) + " | grep Alerts")
	if err != nil || !strings.Contains(out, "has succeeded") {
		return errors.Join(err, errors.New(out))
	}
	_, err = t.nextMail(ctx, "] Test from server")
	return err
}

// nextMail waits for a mail, which must be the only new one and contain the texts. It prints the mail.
func (t *trial) nextMail(ctx context.Context, want ...string) (string, error) {
	var unread []string
	err := until(ctx, 6*time.Minute, func() (err error) {
		if unread, err = t.unread(); err == nil && len(unread) == 0 {
			return errors.New("no mail has arrived")
		}
		return err
	})
	if err != nil {
		return "", err
	}
	text := strings.Join(unread, "\n")
	fmt.Println("\t" + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n\t"))
	if len(unread) > 1 {
		return "", fmt.Errorf("%d mails have arrived", len(unread))
	}
	if strings.Contains(text, mailPassword) || strings.Contains(text, t.secret) {
		return "", errors.New("the mail has a secret")
	}
	for _, part := range want {
		if !strings.Contains(text, part) {
			return "", fmt.Errorf("the mail lacks %q", part)
		}
	}
	return text, nil
}

// unread returns the subject and body of each new mail.
func (t *trial) unread() (mails []string, err error) {
	files, _ := filepath.Glob(t.servers[2].path("/srv/mail/new/*")) // the pattern is valid
	for _, file := range files {
		if t.seen[file] {
			continue
		}
		raw, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		m, err := mail.ReadMessage(strings.NewReader(string(raw)))
		if err != nil {
			return nil, err
		}
		body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
		if err != nil {
			return nil, err
		}
		t.seen[file] = true
		mails = append(mails, m.Header.Get("Subject")+"\n"+string(body))
	}
	return mails, nil
}

func (t *trial) diskDies(ctx context.Context) error {
	if err := t.servers[1].disks[0].die(); err != nil {
		return err
	}
	text, err := t.nextMail(ctx, "NEW DISK_", "Drive: server server2", "Survives now: any ")
	if err != nil {
		return err
	}
	found := replaceAdvice.FindStringSubmatch(text)
	if found == nil {
		return errors.New("the mail has no command that replaces the disk")
	}
	t.command = found[1]
	return nil
}

// restartMembers must cause no mail, which the next step would find.
func (t *trial) restartMembers(ctx context.Context) error {
	err := t.each(func(s *server) error {
		_, err := s.sh("systemctl restart ashlar-placement")
		return err
	})
	if err != nil {
		return err
	}
	return until(ctx, time.Minute, func() error {
		_, err := t.servers[1].sh("ashlar status | grep '3 of 3 voting'")
		return err
	})
}

func (t *trial) replaceDisk(ctx context.Context) error {
	s := t.servers[1]
	if err := s.exchange(0, t.dir); err != nil {
		return err
	}
	if _, err := s.sh("echo y | " + t.command); err != nil {
		return err
	}
	if _, err := t.nextMail(ctx, "] Resolved: DISK_", "the replacement is complete", "Status: HEALTHY"); err != nil {
		return err
	}
	return t.read(s.s3())
}

func (t *trial) twoStop(ctx context.Context) error {
	if _, err := t.servers[2].sh("! grep -rlaF " + mailPassword + " /var/lib/ashlar"); err != nil {
		return fmt.Errorf("a state directory has the mail password: %w", err)
	}
	for _, s := range t.servers[:2] {
		if err := s.shutDown("poweroff"); err != nil {
			return err
		}
	}
	_, err := t.nextMail(ctx, "] QUORUM_LOST", "do not respond: server1, server2", "Sent by server3")
	return err
}

func (t *trial) twoReturn(ctx context.Context) error {
	err := t.each(func(s *server) error {
		if s == t.servers[2] {
			return nil
		}
		return s.boot(ctx, t.net, t.deb)
	})
	if err != nil {
		return err
	}
	_, err = t.nextMail(ctx, "] Resolved: QUORUM_LOST")
	return err
}

func (t *trial) wrongPassword(ctx context.Context) error {
	line, err := setCommand()
	if err != nil {
		return err
	}
	s := t.servers[1]
	if _, err := s.sh("echo mistyped >password && " + line + " && ! ashlar alert test"); err != nil {
		return err
	}
	return until(ctx, time.Minute, func() error {
		_, err := s.sh("ashlar status | grep 'ALERT_FAILED.*535' && ! journalctl | grep -e mistyped -e " + mailPassword)
		return err
	})
}
