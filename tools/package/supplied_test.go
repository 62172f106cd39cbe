//go:build integration

package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// hasNoSecrets searches a volume for the root password, keyrings and private keys.
func hasNoSecrets(t *testing.T, volume string, more ...string) {
	t.Helper()
	args := []string{"-rlaF", "-e", rootSecret, "-e", "PRIVATE KEY"}
	for _, text := range more {
		args = append(args, "-e", text)
	}
	grep := exec.Command("grep", append(args, volume+"/config", volume+"/state")...)
	out, _ := grep.CombinedOutput() // the exit code tells
	if grep.ProcessState.ExitCode() != 1 {
		t.Errorf("these have secrets:\n%s", out)
	}
}

// withSuppliedKey gives a key to a store that had none, and then changes it.
func withSuppliedKey(t *testing.T, s store) {
	const ashlar = "/usr/bin/ashlar"
	first, second := strings.Repeat("1", 32), strings.Repeat("2", 32)
	c := s.run(t).healthy()
	put(t, c.s3("ADMIN", rootSecret))
	c.stop()

	s = s.with("ASHLAR_CLUSTER_SECRET=" + first)
	checking := s
	checking.command = []string{ashlar, "config", "check"}
	checking.run(t).exits(0, "the next start seals the keyring with ASHLAR_CLUSTER_SECRET")
	checking.with("ASHLAR_ALERT_WEBHOOK_URL=x").run(t).exits(2, "no such variable")
	c = s.run(t).healthy()
	for _, command := range []string{"config check", "keyring add second", "keyring rewrap", "backup create /data/state/now.bak", "recover", "bucket list"} {
		c.passes(strings.Fields(ashlar + " " + command)...)
	}
	ring, err := c.runc("exec", c.id, ashlar, "keyring", "export").Output()
	check(t, err)
	words := strings.Fields(string(ring))
	if len(words) != 6 {
		t.Fatalf("the keyring is %q", ring)
	}
	check(t, syscall.Kill(c.pid(), syscall.SIGKILL))
	<-c.ended
	hasNoSecrets(t, s.volume, first, words[2], words[5])
	checking.run(t).exits(0, "the gateway loads it")
	checking.with("ASHLAR_CLUSTER_SECRET=").run(t).exits(2, "ASHLAR_CLUSTER_SECRET is not set")
	s.with("ASHLAR_CLUSTER_SECRET=").run(t).exits(3, "ASHLAR_CLUSTER_SECRET is not set")

	s = s.with("ASHLAR_CLUSTER_SECRET=" + second)
	s.run(t).exits(3, "ASHLAR_PREVIOUS_KEY")
	s.with("ASHLAR_PREVIOUS_KEY=" + first).run(t).healthy().stop()
	c = s.run(t).healthy()
	get(t, c.s3("ADMIN", rootSecret))
	c.stop()

	// Only the disk is left. It has the added key, which the root secret must not open.
	check(t, errors.Join(os.RemoveAll(s.volume+"/config"), os.RemoveAll(s.volume+"/state")))
	recovery := s
	recovery.command = []string{ashlar, "recover"}
	recovery.with("ASHLAR_CLUSTER_SECRET=").run(t).exits(3, "no variable opens the keyring")
	recovery.run(t).exits(0, "start the container as usual")
	c = s.run(t).healthy()
	get(t, c.s3("ADMIN", rootSecret))
	c.stop()

	// The secret is lost, but the operator has exported the keyring.
	dir := t.TempDir()
	check(t, os.Chmod(dir, 0o755))
	check(t, os.WriteFile(dir+"/keyring", ring, 0o644))
	check(t, os.Remove(s.volume+"/config/keyring"))
	s = s.with("ASHLAR_CLUSTER_SECRET=", "ASHLAR_KEYRING_FILE=/tmp/keyring")
	s.mounts = map[string]string{"/tmp": dir}
	c = s.run(t).healthy()
	get(t, c.s3("ADMIN", rootSecret))
	c.stop()
	hasNoSecrets(t, s.volume, words[2])
}
