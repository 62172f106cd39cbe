//go:build integration

package snapshots

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"ashlar/daemon"
	"ashlar/tools/settings"
)

const commandTimeout = 2 * time.Minute

// output is what a command printed, and how it ended.
type output struct {
	stdout, stderr string
	exitCode       int
}

func (o output) String() string { return o.stderr + o.stdout }

// ashlar runs a command as the operator of a server.
func (c *cluster) ashlar(s *server, args ...string) output {
	ctx, cancel := context.WithTimeout(c.t.Context(), commandTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, c.binary, slices.Concat(args, c.defaults(s, args))...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &stdout, &stderr
	cmd.Env = append(os.Environ(), "ASHLAR_TLS_DIR="+c.operatorDir(), "ASHLAR_ADMIN=")
	c.notef("%s$ ashlar %s", s.name, strings.Join(args, " "))
	err := cmd.Run()
	if cmd.ProcessState == nil {
		c.must(err)
	}
	c.cpu.Add(int64(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()))
	out := output{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
	c.notef("exit code %d\n%s", out.exitCode, out)
	return out
}

// defaults are flags with the values that a command would find in /etc/ashlar and /var/lib/ashlar
// of an installed server. They add nothing that the server's files do not say.
func (c *cluster) defaults(s *server, args []string) []string {
	quorum := []string{"--placement", strings.Join(c.members(), ",")}
	is := func(words ...string) bool { return len(args) >= len(words) && slices.Equal(args[:len(words)], words) }
	switch {
	case is("keyring", "add"):
		return []string{"--keyring", s.keyring()}
	case is("keyring", "rewrap"):
		return append(quorum, "--keyring", s.keyring())
	case is("keyring", "recover"):
		return []string{"--keyring", s.keyring(), "--devices", c.configuredDevices(s), "--secret-file", s.path("etc", "root.secret")}
	case is("recover", "quorum"):
		return append(quorum, "--keyring", s.keyring(), "--config", s.config(placementService), "--devices", c.configuredDevices(s))
	case is("recover"):
		return append(quorum, "--work-dir", s.path("recover"), "--keyring", s.keyring(), "--devices", c.configuredDevices(s))
	}
	return quorum
}

func (c *cluster) configuredDevices(s *server) string {
	var cfg daemon.Config
	_, err := settings.Read(s.config(daemonService), &cfg)
	c.must(err)
	return strings.Join(cfg.Disks, ",")
}

// succeed runs a command until it succeeds. A cluster that has just changed may reject it at first.
func (c *cluster) succeed(args ...string) (out output) {
	c.t.Helper()
	c.await("ashlar "+strings.Join(args, " "), time.Second, func() error {
		if out = c.ashlar(c.servers[0], args...); out.exitCode != 0 {
			return fmt.Errorf("exit code %d: %s", out.exitCode, out)
		}
		return nil
	})
	return out
}

// query runs a command with --json, and decodes its output.
func (c *cluster) query(into any, args ...string) {
	c.t.Helper()
	c.must(json.Unmarshal([]byte(c.succeed(append(args, "--json")...).stdout), into))
}

// stepBound is how long the cluster may need for one step of a case, on a busy machine.
const stepBound = 2 * time.Minute

// await calls f until it succeeds.
func (c *cluster) await(what string, pause time.Duration, f func() error) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(pause) {
		err := f()
		if err == nil {
			return
		}
		if time.Since(began) > stepBound {
			c.failf("%s: %v\n%s", what, err, c.ashlar(c.servers[0], "status"))
		}
	}
}
