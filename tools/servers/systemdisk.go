package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const killServices = "systemctl kill --signal KILL ashlar-{placement,daemon,gateway}; systemctl restart ashlar-{placement,daemon,gateway}"

var (
	exportLine = regexp.MustCompile(`export AWS_ENDPOINT_URL=.*`)
	keyLine    = regexp.MustCompile(`export AWS_ACCESS_KEY_ID=.*`)
)

// newUser has a server, and keeps nothing but what commands have printed.
type newUser struct {
	*cluster
	s *server
	// export and trust are the lines of setup, and key that of an application's access key.
	export, trust, key string
	// secret is the root secret, and replaced the one before a rotation.
	secret, replaced string
	stored           []string
}

// systemDiskSteps destroy the system disks of a new store, of an upgraded one, and of one with rotated keys.
func (c *cluster) systemDiskSteps() []step {
	fresh, upgraded, moved := &newUser{cluster: c, s: c.servers[0]}, &newUser{cluster: c, s: c.servers[1]}, &newUser{cluster: c, s: c.servers[2]}
	return []step{
		{"new: setup's export line works on the server, also without root", fresh.setUp},
		{"new: its next line lets another machine store objects over HTTPS, and HTTP is closed", fresh.onlyHTTPS},
		{"new: the system disk is destroyed, the root secret recovers the store, and clients need no step", fresh.recoverUnnoticed},
		{"new: the keyring and the root secret are rotated, with kills in between", fresh.rotate},
		{"new: the system disk is destroyed again, and only the new secret recovers the store", fresh.recoverUnnoticed},
		{"version 6: setup, objects, and the upgrade, after which HTTP still works", upgraded.upgrade},
		{"version 6: the system disk is destroyed, and the root secret recovers the store", upgraded.recoverWithNewLines},
		{"version 6: another server is upgraded, and one command moves it to HTTPS", func(ctx context.Context) error { return inOrder(ctx, moved.upgrade, moved.moveToHTTPS) }},
		{"version 6: its keys are rotated, and it is recovered without a step of its clients", func(ctx context.Context) error { return inOrder(ctx, moved.rotate, moved.recoverUnnoticed) }},
	}
}

func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// note runs setup, and keeps its lines.
func (u *newUser) note(line string) error {
	out, err := u.s.sh(line)
	if err != nil {
		return err
	}
	keys := keysLine.FindStringSubmatch(out)
	if keys == nil {
		return errors.New("setup printed no keys: " + out)
	}
	u.export, u.trust, u.secret = exportLine.FindString(out), trustLine.FindString(out), keys[2]
	return nil
}

// client is the beginning of a command that gives a shell of this machine nothing but an empty home directory.
func (u *newUser) client() ([]string, error) {
	home, err := os.MkdirTemp(u.dir, "home-")
	return []string{"--ignore-environment", "--chdir=" + home, "HOME=" + home, "PATH=" + os.Getenv("PATH"), "AWS_EC2_METADATA_DISABLED=true", "AWS_MAX_ATTEMPTS=1"}, err
}

// elsewhere pastes setup's lines into a shell of this machine, and then the others.
func (u *newUser) elsewhere(lines ...string) error {
	env, err := u.client()
	if err == nil {
		_, err = run("env", append(env, "bash", "-ec", strings.Join(append([]string{u.export, u.trust}, lines...), "\n"))...)
	}
	return err
}

// awsS3 has the flag that aws-cli of Debian 12 needs.
const awsS3 = `aws --endpoint-url "$AWS_ENDPOINT_URL" s3 `

// put stores a small and a large object with the application's key.
func (u *newUser) put(name string) error {
	u.stored = append(u.stored, name)
	return u.elsewhere(u.key, fmt.Sprintf("mkdir %s; echo %[1]s > %[1]s/small; seq 1500000 > %[1]s/large", name), awsS3+"cp --recursive . s3://photos/")
}

// get reads all objects with the application's key, and lists the buckets with the root key.
func (u *newUser) get() error {
	lines := []string{awsS3 + "ls | grep photos", u.key, awsS3 + "cp --recursive s3://photos/ ."}
	for _, name := range u.stored {
		lines = append(lines, fmt.Sprintf("echo %s | cmp - %[1]s/small; seq 1500000 | cmp - %[1]s/large", name))
	}
	return u.elsewhere(lines...)
}

func (u *newUser) createKey() error {
	out, err := u.s.sh(fmt.Sprintf("setpriv --reuid 65534 --regid 65534 --clear-groups env --chdir=/ bash -ec '%s; ashlar bucket create photos; ashlar key create --bucket photos'", u.export))
	u.key = keyLine.FindString(out)
	return err
}

// setUp lends the server this machine's aws-cli, which sees the server's network and its /etc/ashlar.
func (u *newUser) setUp(context.Context) error {
	if err := u.note("echo y | ashlar setup --measure 0"); err != nil {
		return err
	}
	if err := u.createKey(); err != nil {
		return err
	}
	env, err := u.client()
	if err != nil {
		return err
	}
	script := fmt.Sprintf("mkdir etc; cp -a %s etc; mount -t overlay -o lowerdir=etc:/etc etc /etc\n%s\necho here | %scp - s3://photos/here", u.s.path("/etc/ashlar"), u.export, awsS3)
	entered := u.net.Enter(u.s.name, func() { _, err = run("env", append(env, "unshare", "--mount", "bash", "-ec", script)...) })
	return errors.Join(entered, err)
}

func (u *newUser) onlyHTTPS(context.Context) error {
	if !strings.Contains(u.export, "=https://") || u.elsewhere(": < /dev/tcp/"+u.s.ip+"/9000") == nil {
		return errors.New("another machine can use HTTP")
	}
	if err := u.elsewhere("unset AWS_CA_BUNDLE", awsS3+"ls"); err == nil || !strings.Contains(err.Error(), "CERTIFICATE_VERIFY_FAILED") {
		return errors.Join(errors.New("without the line, the client does not reject the certificate"), err)
	}
	return errors.Join(u.put("encrypted"), u.get())
}

// upgrade replaces the package's program with that of version 6 for the setup.
func (u *newUser) upgrade(ctx context.Context) error {
	if _, err := run("install", u.previous, u.s.path("/usr/bin/ashlar")); err != nil {
		return err
	}
	if err := u.note("echo y | ashlar setup --measure 0"); err != nil {
		return err
	}
	if !strings.Contains(u.export, "=http://") {
		return errors.New("this is not version 6: " + u.export)
	}
	if err := errors.Join(u.createKey(), u.put("before")); err != nil {
		return err
	}
	if _, err := u.s.sh("set -e; dpkg -i dist/ashlar_*.deb; ashlar config check | grep -e 'setup --https'; for s in daemon placement gateway; do systemctl restart ashlar-$s; done"); err != nil {
		return err
	}
	return errors.Join(u.settled(ctx), u.put("after"), u.get())
}

// settled waits until the status has nothing to say, which includes that the data disks have the keys.
func (u *newUser) settled(ctx context.Context) error {
	return until(ctx, 3*time.Minute, func() error {
		_, err := u.s.sh("ashlar status --check --strict && ashlar status --json | grep -E '\"feature_level\": ?([7-9]|[1-9][0-9])' && " + u.export + " && ashlar bucket list")
		return err
	})
}

func (u *newUser) moveToHTTPS(ctx context.Context) error {
	if err := u.note("echo y | ashlar setup --https"); err != nil {
		return err
	}
	return u.onlyHTTPS(ctx)
}

// rotate follows docs/tasks/keys.md, and kills all services after each step.
func (u *newUser) rotate(ctx context.Context) error {
	const secret = "the-second-root-secret"
	for i, line := range []string{
		"ashlar keyring add second",
		"ashlar keyring status | grep 'sse-s3 second .* current'",
		"ashlar keyring rewrap",
		"ashlar keyring status && ashlar keyring remove first",
		"echo " + secret + " > /etc/ashlar/root.secret",
	} {
		if err := until(ctx, 5*time.Minute, func() error { _, err := u.s.sh(line); return err }); err != nil {
			return err
		}
		if _, err := u.s.sh(killServices); err != nil {
			return err
		}
		if i == 1 {
			if err := errors.Join(u.settled(ctx), u.put("rotated")); err != nil {
				return err
			}
		}
	}
	u.replaced, u.export, u.secret = u.secret, strings.Replace(u.export, u.secret, secret, 1), secret
	return errors.Join(u.settled(ctx), u.put("last"))
}

// recoverWithNewLines types the secret on a newly installed server.
func (u *newUser) recoverWithNewLines(ctx context.Context) error {
	if err := u.destroySystemDisk(ctx, u.s); err != nil {
		return err
	}
	const typing = "printf '%%s\\n' %s y | ashlar setup --recover 2>&1"
	if u.replaced != "" {
		out, err := u.s.sh("! " + fmt.Sprintf(typing, u.replaced) + " && " + nothingWritten)
		if err != nil || !strings.Contains(out, "this secret does not open") {
			return errors.Join(err, errors.New("the replaced secret is not rejected: "+out))
		}
	}
	secret := u.secret
	if err := u.note(fmt.Sprintf(typing, secret)); err != nil {
		return err
	}
	if u.secret != secret {
		return errors.New("the root secret has changed")
	}
	return errors.Join(u.get(), u.settled(ctx))
}

// recoverUnnoticed also reads with the lines from before the recovery.
func (u *newUser) recoverUnnoticed(ctx context.Context) error {
	before := *u
	if err := u.recoverWithNewLines(ctx); err != nil {
		return err
	}
	return before.get()
}

// destroySystemDisk kills a server, boots it with a new file system and the same disks, and installs the package.
func (c *cluster) destroySystemDisk(ctx context.Context, s *server) error {
	if err := syscall.Kill(s.init, syscall.SIGKILL); err != nil {
		return err
	}
	<-s.ended
	err := errors.Join(removeGroup(filepath.Join("/sys/fs/cgroup", s.group, s.name)), unix.Unmount(s.root, unix.MNT_DETACH), os.RemoveAll(filepath.Dir(s.root)))
	if err != nil {
		return err
	}
	fresh, err := newServer(s.name, s.ip, c.lower, c.dir, 0)
	if err != nil {
		return err
	}
	s.root, s.endpoint = fresh.root, ""
	if err := s.boot(ctx, c.net, c.deb); err != nil {
		return err
	}
	return c.follow(s, c.manual.install[0][1:], "placement")
}

// renew gives a server a new system disk and blank data disks.
func (c *cluster) renew(ctx context.Context, s *server) (err error) {
	for i, old := range s.disks {
		if s.disks[i], err = newDisk(c.dir); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, old.die()) }() // frees its memory
	}
	return c.destroySystemDisk(ctx, s)
}
