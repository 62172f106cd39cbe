package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// previousCommit is version 6.
const previousCommit = "5e3d4ae0"

// earlierProgram returns the path of a program, or else builds the commit.
func earlierProgram(ctx context.Context, cache, pathOrCommit string) (string, error) {
	if _, err := os.Stat(pathOrCommit); err == nil {
		return filepath.Abs(pathOrCommit)
	}
	if !regexp.MustCompile(`^[0-9a-f]{7,40}$`).MatchString(pathOrCommit) {
		return "", fmt.Errorf("%s is neither a program nor a commit", pathOrCommit)
	}
	folder, err := earlierRelease(ctx, cache, pathOrCommit)
	return filepath.Join(folder, "ashlar"), err
}

// earlierRelease returns a folder with the binary and the units of a commit, and builds
// it if it is not in the cache.
func earlierRelease(ctx context.Context, cache, commit string) (string, error) {
	folder := filepath.Join(cache, commit)
	return folder, once(folder, func(making string) error {
		tree := filepath.Join(making, "tree")
		for _, line := range []string{
			"mkdir " + tree,
			"git archive " + commit + " | tar -x -C " + tree,
			"cd " + tree + " && CGO_ENABLED=0 go build -o ../ashlar ./tools/ashlar",
			"mv " + tree + "/systemd " + making,
			"rm -r " + tree,
		} {
			if out, err := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", line).CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w\n%s", line, err, lastLines(string(out), 10))
			}
		}
		return nil
	})
}

func (c *cluster) upgradeSteps() []step {
	return []step{
		{"the previous release is set up by hand", func(context.Context) error { return c.each(c.byHand) }},
		{"its services start", func(ctx context.Context) error { return errors.Join(c.startByHand(ctx), c.healthy(ctx)) }},
		{"objects are stored and read", func(context.Context) error { return c.store(c.servers[0].s3()) }},
		{"the package takes the place of what was set up by hand", func(context.Context) error { return c.each(c.takeOver) }},
		{"one service after the other runs the package's version, and the objects are read", c.restartAll},
		{"one service after the other gets a certificate, and the objects are read", c.certify},
		{"one service after the other demands certificates, and the objects are read", c.demand},
		{"only S3 answers without a certificate", func(context.Context) error { return c.strangers() }},
		{"a server reboots, and the objects are read", func(ctx context.Context) error {
			if err := c.servers[2].reboot(ctx, c.net, c.deb); err != nil {
				return err
			}
			return errors.Join(c.healthy(ctx), c.read(c.endpoints()...))
		}},
	}
}

// files are those of the previous release for a service, with the addresses of the manual.
var files = map[string]string{
	"placement": `name = "pNUMBER"
dir = "/var/lib/ashlar/placement"
cluster = "main"

[peers]
p1 = "http://10.0.0.1:7101"
p2 = "http://10.0.0.2:7101"
p3 = "http://10.0.0.3:7101"

[rpc]
p1 = "10.0.0.1:7102"
p2 = "10.0.0.2:7102"
p3 = "10.0.0.3:7102"

[new-cluster]
expect-hosts = 3
expect-disks = 12
`,
	"daemon": `name = "hNUMBER"
zone = "zNUMBER"
dir = "/var/lib/ashlar/daemon"
listen = "10.0.1.1:7201"
listen-rpc = "10.0.1.1:7202"
placement = ["10.0.0.1:7102", "10.0.0.2:7102", "10.0.0.3:7102"]
disks = [DISKS]
`,
	"gateway": `name = "gNUMBER"
listen = "10.0.2.1:9000"
placement = ["10.0.0.1:7102", "10.0.0.2:7102", "10.0.0.3:7102"]
root-access-key = "ADMIN"
root-secret-file = "/etc/ashlar/root.secret"
`,
}

// installByHand puts the files of the previous release where an administrator would.
var installByHand = []string{
	"install -m 644 systemd/*.service systemd/*.timer systemd/*.target /etc/systemd/system/",
	"install -m 644 systemd/ashlar.sysusers /usr/lib/sysusers.d/ashlar.conf",
	"install -m 644 systemd/ashlar.tmpfiles /usr/lib/tmpfiles.d/ashlar.conf",
	"install -m 644 systemd/65-ashlar.rules /usr/lib/udev/rules.d/",
	"systemd-sysusers && systemd-tmpfiles --create ashlar.conf && systemctl daemon-reload",
	"systemctl enable ashlar.target ashlar-placement ashlar-daemon ashlar-gateway ashlar-smart.timer",
}

// byHand installs the previous release without its package, and configures it without certificates and a keyring.
func (c *cluster) byHand(s *server) error {
	if _, err := run("cp", "-r", filepath.Join(c.previous, "systemd"), s.path("/root")); err != nil {
		return err
	}
	if _, err := run("cp", filepath.Join(c.previous, "ashlar"), s.path("/usr/bin/ashlar")); err != nil {
		return err
	}
	for _, line := range installByHand {
		if _, err := s.sh(line); err != nil {
			return err
		}
	}
	var disks []string
	for _, d := range s.disks {
		disks = append(disks, `"`+d.path+`"`)
	}
	own := strings.NewReplacer("NUMBER", fmt.Sprint(c.number(s)+1), "DISKS", strings.Join(disks, ", "))
	for service, text := range files {
		text = c.addresses(s, own.Replace(text))
		if err := os.WriteFile(s.path("/etc/ashlar/"+service+".toml"), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) startByHand(ctx context.Context) error {
	if err := c.inTurn(c.secrets); err != nil {
		return err
	}
	for _, line := range []string{
		"systemctl start ashlar-placement",
		"ashlar disk claim --all-blank --measure 0",
		"systemctl start ashlar-daemon",
		"systemctl start ashlar-gateway",
	} {
		err := c.each(func(s *server) error {
			if _, err := s.sh(line); err != nil || !strings.Contains(line, "claim") {
				return err
			}
			return until(ctx, time.Minute, s.disksAreGiven)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// disksAreGiven says whether the service may open all disks of the server.
func (s *server) disksAreGiven() error {
	for _, d := range s.disks {
		if info, err := os.Stat(s.path(d.path)); err != nil || info.Mode().Perm() != 0o660 {
			return fmt.Errorf("%s: %s does not belong to the group ashlar: %v", s.name, d.path, err)
		}
	}
	return nil
}

var hiding = regexp.MustCompile(`(/etc/systemd/system/\S+) hides`)

// takeOver installs the package on a server that was set up by hand, and removes the units that
// it names.
func (c *cluster) takeOver(s *server) error {
	said, err := s.sh(c.manual.install[0][1])
	if err != nil {
		return err
	}
	named := hiding.FindAllStringSubmatch(said, -1)
	if len(named) == 0 {
		return errors.New(s.name + ": the package names no units that hide its own:\n" + said)
	}
	for _, unit := range named {
		if err := os.Remove(s.path(unit[1])); err != nil {
			return err
		}
	}
	_, err = s.sh("systemctl daemon-reload")
	return err
}

// roles are those of the services.
var roles = map[string]string{"placement": "placement", "daemon": "storage", "gateway": "gateway"}

// rolling restarts the services in an order, one server after the other, each after its file was
// changed. In between the cluster must be healthy and the objects readable.
func (c *cluster) rolling(ctx context.Context, order []string, change func(s *server, service string) error) error {
	for _, service := range order {
		for _, s := range c.servers {
			if err := change(s, service); err != nil {
				return err
			}
			if _, err := s.sh(strings.Replace(c.manual.upgrade[0][0], "ashlar-daemon", "ashlar-"+service, 1)); err != nil {
				return err
			}
			if err := errors.Join(c.healthy(ctx), c.read(c.servers[0].s3())); err != nil {
				return fmt.Errorf("after the %s of %s was restarted: %w", service, s.name, err)
			}
		}
	}
	return c.read(c.endpoints()...)
}

func (c *cluster) restartAll(ctx context.Context) error {
	return c.rolling(ctx, []string{"daemon", "placement", "gateway"}, waive)
}

// waive adds the lines that the check offers for a cluster without certificates and keyring.
func waive(s *server, service string) error {
	file, lines := "/etc/ashlar/"+service+".toml", off
	if service == "gateway" {
		lines += "default-encryption = \"none\"\n"
	}
	_, err := s.sh("ashlar config check " + file)
	for line := range strings.Lines(lines) {
		if err == nil || !strings.Contains(err.Error(), strings.TrimSpace(line)) {
			return errors.Join(errors.New("the check does not offer "+line), err)
		}
	}
	return s.change(file, func(text string) (string, error) { return lines + text, nil })
}

// moveOrder is the order in which a running cluster gets certificates.
var moveOrder = []string{"placement", "daemon", "gateway"}

// certify gives every service its certificate. The services still accept unencrypted connections.
func (c *cluster) certify(ctx context.Context) error {
	return c.rolling(ctx, moveOrder, func(s *server, service string) error {
		if _, err := c.join(s, roles[service]); err != nil {
			return err
		}
		return s.change("/etc/ashlar/"+service+".toml", func(text string) (string, error) {
			return strings.Replace(text, off, prefer, 1), nil
		})
	})
}

const off, prefer = "tls-mode = \"off\"\n", "tls-mode = \"prefer\"\n"

// demand makes the services reject unencrypted connections.
func (c *cluster) demand(ctx context.Context) error {
	return c.rolling(ctx, moveOrder, func(s *server, service string) error {
		return s.change("/etc/ashlar/"+service+".toml", func(text string) (string, error) {
			return strings.Replace(text, prefer, "", 1), nil
		})
	})
}
