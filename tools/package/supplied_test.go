//go:build integration

package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar/s3gw"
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

	checking := s
	checking.command = []string{ashlar, "config", "check"}
	check(t, os.WriteFile(s.volume+"/config/root.secret", []byte(rootSecret), 0o644)) // as version 6 did
	checking.run(t).exits(0, "upgrade step: Presigned URLs")
	check(t, os.Remove(s.volume+"/config/root.secret"))

	s = s.with("ASHLAR_CLUSTER_SECRET=" + first)
	checking.env = s.env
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
	c.passes(ashlar, "backup", "create", "/data/state/second.bak")
	c.stop()

	// The stopped container opens a backup with its supplied key, also one from before that was changed.
	restore := s
	restore.command = []string{ashlar, "container", "restore", "/data/state/now.bak"}
	restore.run(t).exits(3, "Confirm with --yes")
	restore.command = []string{ashlar, "container", "restore", "--yes", "/data/state/second.bak"}
	restore.with("ASHLAR_CLUSTER_SECRET=").run(t).exits(3, "ASHLAR_CLUSTER_SECRET is not set")
	restore.run(t).exits(0, "The backup is restored")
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

// withSecretsOfTargets searches the volumes of a new store, and of one that gets its key later.
func withSecretsOfTargets(t *testing.T, s store) {
	const ashlar, token = "/usr/bin/ashlar", "a-token-of-a-target"
	const gateway, key = "http://127.0.0.1:9000", "ASHLAR_CLUSTER_SECRET=11111111111111111111111111111111"
	alerts := []string{"ASHLAR_ALERT_PING=" + gateway + s3gw.ReadyPath + "?" + token, "ASHLAR_ALERT_MAIL_TO=ops@example.org", "ASHLAR_ALERT_MAIL_SERVER=127.0.0.1",
		"ASHLAR_ALERT_MAIL_USER=ops", "ASHLAR_ALERT_MAIL_PASSWORD=" + token, "ASHLAR_ALERT_WEBHOOK=" + gateway + "/" + token}
	s = s.with("ASHLAR_GATEWAY_CONFIG=[[notify]]\nname = 'hook'\nkind = 'webhook'\naddress = '" + gateway + "/" + token + "'")
	awaitAlerts := func(c *container) *container {
		eventually(t, "alerts are on", func() bool {
			out, _ := c.exec(ashlar, "alert", "status") // the text tells
			return strings.Contains(out, "ping of")
		})
		_, _ = c.exec(ashlar, "alert", "test") // nothing accepts the mail, and the error is stored
		return c.passes(ashlar, "backup", "create", "/data/state/"+c.id+".bak")
	}
	awaitAlerts(s.with(alerts...).with(key).run(t).healthy()).stop()
	hasNoSecrets(t, s.volume, token)

	s.volume = newVolume(t)
	s = s.with(alerts...)
	awaitAlerts(s.run(t).healthy()).stop()
	isStored := func() bool { return exec.Command("grep", "-rqaF", token, s.volume).Run() == nil }
	if !isStored() {
		t.Fatal("the search finds nothing")
	}
	if out, err := exec.Command("grep", "-rlaF", token, s.volume+"/state").Output(); err == nil {
		t.Errorf("without a supplied key, these have the secrets of alerts:\n%s", out)
	}
	c := awaitAlerts(s.with(key).run(t).healthy())
	eventually(t, "the earlier secrets are erased", func() bool { return !isStored() })
	c.stop()
	hasNoSecrets(t, s.volume, token)
	awaitAlerts(s.with(key).run(t).healthy()).stop()
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); time.Sleep(2 * time.Second) {
		if time.Since(began) > waitMax {
			t.Fatal("it does not happen that " + what)
		}
	}
}
