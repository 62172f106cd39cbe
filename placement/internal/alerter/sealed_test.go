package alerter

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// supply makes the first key the current one.
func supply(t *testing.T, names ...string) {
	var keys secrets.Keys
	for _, name := range names {
		keys.All = append(keys.All, secrets.Key{From: name, Secret: []byte(name)})
		keys.Current = &keys.All[0]
	}
	if err := secrets.Use(keys); err != nil {
		t.Fatal(err)
	}
}

func (m *member) readKeyring() (text []byte, err error) {
	m.locked(func() { text = m.keyring })
	if text == nil {
		return nil, fs.ErrNotExist
	}
	return text, nil
}

// putKeyring removes the file if there are no names.
func (m *member) putKeyring(names ...string) {
	var text []byte
	for _, name := range names {
		text = fmt.Appendf(text, "sse-s3 %s %s\n", name, base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%32s", name)))
	}
	m.locked(func() { m.keyring = text })
}

func (c *cluster) putKeyrings(names ...string) {
	for _, m := range c.members {
		m.putKeyring(names...)
	}
}

const keyless = "sealing of the alert settings"

func (m *member) failures() (subjects []string) {
	for _, f := range m.alerter.Facts().Failures {
		subjects = append(subjects, f.Destination)
	}
	return subjects
}

// wantSealed passes time, and checks that all members have an ntfy URL that nothing stored shows.
func (c *cluster) wantSealed(when, url string, failures ...string) {
	c.t.Helper()
	c.expect(minute)
	var stored [][]byte
	var revision int64
	c.locked(func() { stored, revision = [][]byte{c.stored, []byte(c.inMap)}, c.revision })
	for _, m := range c.members {
		own, _ := os.ReadFile(m.dir + "/alerts.json") // a missing one is not sealed
		stored = append(stored, own)
		if got := m.alerter.policy().Settings[alert.Ntfy]; got != url || !slices.Equal(m.failures(), failures) {
			c.t.Fatalf("%s, %s has %q and reports %v", when, m.name(), got, m.alerter.Facts().Failures)
		}
	}
	for i, text := range stored {
		if !secrets.IsSealed(text) {
			c.t.Fatalf("%s, copy %d is %q", when, i, text)
		}
	}
	c.expect(minute)
	c.locked(func() {
		if c.revision != revision {
			c.t.Errorf("%s, the quorum's value keeps changing", when)
		}
	})
}

func (c *cluster) restartAll(meanwhile func()) {
	for _, m := range c.members {
		m.stop()
	}
	meanwhile()
	for _, m := range c.members {
		m.start()
	}
}

func TestTheKeyringSealsTheSettings(t *testing.T) {
	play(t, 3, func(c *cluster) {
		putKeyrings := c.putKeyrings
		c.restartAll(func() {
			c.level = topology.Level6
			putKeyrings("first")
		})
		c.expect(minute)
		c.locked(func() {
			if !bytes.Contains(c.stored, []byte("a/topic")) {
				t.Errorf("version 6 cannot read %s", c.stored)
			}
			c.level = topology.Level7
		})
		c.wantSealed("after the upgrade", "http://a/topic")

		c.members[0].putKeyring("first", "second")
		c.set(alert.Settings{alert.Ntfy: "http://a/token"})
		c.wantSealed("while only the leader has the new key", "http://a/token")
		putKeyrings("third")
		c.wantSealed("after a rotation within one round", "http://a/token")
		putKeyrings()
		c.wantSealed("while the files are missing", "http://a/token", keyless)

		c.restartAll(func() {
			c.stored = nil
			for _, m := range c.members {
				m.dir = t.TempDir()
			}
		})
		c.expect(minute)
		if failures := c.first().Facts().Failures; len(failures) != 1 || !strings.Contains(failures[0].Why, "keyring") {
			t.Errorf("without a keyring: %v", failures)
		}
		putKeyrings("third")
		c.wantSealed("after a recovery of the keyring", "http://a/token")
	})
}

func TestAMemberWithoutAKeyringBorrowsAKey(t *testing.T) {
	play(t, 3, func(c *cluster) {
		c.must(c.first().Set(c.t.Context(), c.first().quorum, nil, true))
		c.expect(minute)
		c.restartAll(func() {
			c.members[1].putKeyring("first")
			c.members[2].putKeyring("first", "second")
		})
		c.set(alert.Settings{alert.Ntfy: "http://a/token"})
		c.locked(func() {
			if !secrets.IsSealed(c.stored) {
				t.Errorf("the leader has stored %s", c.stored)
			}
		})
		c.wantSealed("at first", "http://a/token")
		c.restartAll(func() {})
		c.wantSealed("after a restart", "http://a/token")
	})
}

func TestTheLossOfTheLastKeyringIsToldWhileAlertsWork(t *testing.T) {
	play(t, 3, func(c *cluster) {
		holder := c.members[2]
		holder.putKeyring("first")
		c.wantSealed("with one file", "http://a/topic")
		holder.stop()
		c.expect(minute)
		if got := c.members[0].failures(); got != nil {
			t.Errorf("while the member with the file is offline: %q", got)
		}
		c.members[0].stop()
		c.members[0].start()
		c.set(alert.Settings{alert.Ntfy: "http://a/token"}) // a silent member is no reason to stop sealing
		c.locked(func() {
			if !secrets.IsSealed(c.stored) {
				t.Errorf("the leader has stored %s", c.stored)
			}
		})
		holder.start()
		c.wantSealed("after its return", "http://a/token")

		holder.putKeyring()
		c.expect(time.Hour, "NEW ALERT_FAILED "+keyless)
		if got := c.first().Status(c.t.Context()).Failures; len(got) != 1 || !strings.Contains(got[0].Next, "keyring add") {
			t.Errorf("the status has %v", got)
		}
		c.set(alert.Settings{alert.Ntfy: "http://a/token"})
		c.expect(time.Hour, "RESOLVED ALERT_FAILED")
		c.restartAll(func() { c.leader = -1 })
		c.expect(10*minute, "NEW QUORUM_LOST")
		c.lead(0)
		c.expect(10*minute, "RESOLVED QUORUM_LOST")
		holder.putKeyring("second")
		c.wantSealed("with a new keyring", "http://a/token")
	})
}

// The gateways use a key server, a credential, or a keyring that no member reads.
func TestAnEncryptedStoreAcceptsNoSecretWithoutAKey(t *testing.T) {
	play(t, 3, func(c *cluster) {
		c.locked(func() { c.encrypts = true })
		c.expect(15*minute, "NEW ALERT_FAILED "+keyless)
		if got := c.first().Status(c.t.Context()).Failures; len(got) != 1 || !strings.Contains(got[0].Error, "unencrypted") {
			t.Errorf("with the settings of version 6, the status has %v", got)
		}
		relay := alert.Settings{alert.MailTo: "ops@example.org", alert.MailServer: "smtp.example.org:587"}
		for _, secret := range []alert.Settings{
			{alert.Webhook: "http://a/token"}, {alert.Ntfy: "http://a/token"}, {alert.Ping: "http://a/token"},
			{alert.MailUser: "ann", alert.MailPassword: "token"},
		} {
			maps.Copy(secret, relay)
			_, err := c.first().Set(c.t.Context(), c.first().quorum, secret, true)
			if !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "keyring add") {
				t.Errorf("%v: want a rejection with the remedy, got %v", secret, err)
			}
		}

		c.members[2].putKeyring("first")
		c.set(alert.Settings{alert.Ntfy: "http://a/topic"})
		c.expect(15*minute, "RESOLVED ALERT_FAILED")
		c.wantSealed("with a keyring", "http://a/topic")

		c.putKeyrings()
		c.expect(15*minute, "NEW ALERT_FAILED "+keyless)
		c.set(alert.Settings{alert.Ntfy: "http://a/topic"})
		c.wantSealed("after the loss of the keyring", "http://a/topic", keyless)
		c.putKeyrings("second")
		c.expect(15*minute, "RESOLVED ALERT_FAILED")
		c.restartAll(func() {})
		c.wantSealed("with a new keyring", "http://a/topic")

		c.restartAll(func() { c.putKeyrings() })
		c.must(c.first().Set(c.t.Context(), c.first().quorum, relay, true))
		if got := c.members[0].failures(); got != nil {
			t.Errorf("without a secret: %q", got)
		}
	})
}

func TestOnlyANewDestinationReplacesSettingsWhoseKeyIsMissing(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.putKeyrings("first")
		c.wantSealed("at first", "http://a/topic")
		c.restartAll(func() { c.putKeyrings() })
		c.raise(code(health.BackupOld, ""))
		a := c.first()
		_, errMute := a.Mute(c.t.Context(), a.quorum, alert.Problem{Code: health.BackupOld}, 0)
		_, errSet := a.Set(c.t.Context(), a.quorum, alert.Settings{alert.Delay: "5m"}, false)
		for _, err := range []error{errMute, errSet} {
			if err == nil || !strings.Contains(err.Error(), "keyring recover") {
				t.Errorf("want a rejection with the remedy, got %v", err)
			}
		}
		if got := a.Status(c.t.Context()).Failures; len(got) != 1 || !strings.Contains(got[0].Next, "keyring recover") {
			t.Errorf("the status has %v", got)
		}
		c.raise()
		c.putKeyrings("first")
		c.wantSealed("with the keyring", "http://a/topic")

		c.restartAll(func() { c.putKeyrings() })
		c.set(alert.Settings{alert.Ntfy: "http://a/token"})
		c.raise(failed)
		c.expect(3*minute, "NEW DISK_FAILED")
	})
}

func TestAMemberOpensItsCopyWhenTheKeyArrives(t *testing.T) {
	for name, holder := range map[string]int{"in its file": 0, "from another member": 1} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(c *cluster) {
				c.putKeyrings("first")
				c.wantSealed("at first", "http://a/topic")
				c.restartAll(func() {
					c.leader = -1
					c.putKeyrings()
					c.members[1].loseFiles()
					c.members[2].loseFiles()
				})
				c.expect(minute)
				c.members[holder].putKeyring("first")
				c.expect(10*minute, "NEW QUORUM_LOST")
				if own, err := os.ReadFile(c.members[0].dir + "/alerts.json"); !secrets.IsSealed(own) {
					t.Errorf("the member's file has %s, %v", own, err)
				}
			})
		})
	}
}

func TestASuppliedKeySealsTheSettings(t *testing.T) {
	defer supply(t)
	play(t, 1, func(c *cluster) {
		m := c.members[0]
		kept := func() (inQuorum, inMap []byte) {
			c.expect(minute)
			c.locked(func() { inQuorum, inMap = c.stored, []byte(c.inMap) })
			return inQuorum, inMap
		}
		c.locked(func() { c.level = topology.Level6 })
		supply(t, "first")
		c.set(alert.Settings{alert.Ntfy: "http://a/token"})
		if inQuorum, _ := kept(); !bytes.Contains(inQuorum, []byte("a/token")) {
			t.Errorf("version 6 cannot read %s", inQuorum)
		}
		if own, err := os.ReadFile(m.dir + "/alerts.json"); !secrets.IsSealed(own) {
			t.Errorf("the member's file has %s, %v", own, err)
		}

		c.locked(func() { c.level = topology.Level7 })
		for _, keys := range [][]string{{"first"}, {"second", "first"}, {"third"}} { // with the last, only the member's copy is left
			supply(t, keys...)
			if keys[0] == "third" {
				c.expect(keyGrace)
			}
			inQuorum, inMap := kept()
			laterInQuorum, laterInMap := kept()
			if !secrets.IsCurrent(inQuorum) || !secrets.IsCurrent(inMap) || !bytes.Equal(inQuorum, laterInQuorum) || !bytes.Equal(inMap, laterInMap) {
				t.Errorf("with %q, these are not sealed, or keep changing:\n%s%s", keys, inQuorum, inMap)
			}
		}

		recoverFromMap := func() {
			m.stop()
			c.locked(func() { c.stored = nil })
			m.dir = t.TempDir()
			m.start()
			c.expect(minute)
		}
		recoverFromMap()
		if got := m.alerter.policy().Settings[alert.Ntfy]; got != "http://a/token" {
			t.Errorf("after a recovery: %q", got)
		}
		m.stop()
		supply(t, "another")
		recoverFromMap()
		if failures := m.alerter.Facts().Failures; len(failures) != 1 || !strings.Contains(failures[0].Why, "lost") {
			t.Errorf("without the key: %v", failures)
		}
	})
}

func TestALeaderWithoutTheKeyKeepsNewerSettings(t *testing.T) {
	defer supply(t)
	play(t, 1, func(c *cluster) {
		c.raise(code(health.BackupOld, ""))
		c.must(c.first().Mute(c.t.Context(), c.first().quorum, alert.Problem{Code: health.BackupOld}, time.Hour))
		supply(t, "new")
		newer := secrets.Supplied().Seal(encode(policy{Settings: alert.Settings{alert.Ntfy: "http://a/newer"}}))
		supply(t, "old")
		c.locked(func() { c.stored, c.revision = newer, c.revision+1 })
		isKept := func() (kept bool) {
			c.locked(func() { kept = bytes.Equal(c.stored, newer) })
			return kept
		}
		c.raise()
		c.expect(keyGrace - time.Hour) // the mute ends meanwhile
		if !isKept() || len(c.first().policy().Mutes) > 0 {
			t.Fatalf("the newer settings are kept: %v; the member has %v", isKept(), c.first().policy())
		}
		supply(t, "new", "old")
		c.expect(minute)
		if got := c.first().policy().Settings[alert.Ntfy]; got != "http://a/newer" {
			t.Errorf("with the key: %q", got)
		}
		supply(t, "old")
		c.set(alert.Settings{alert.Ntfy: "http://a/newest"})
		if isKept() {
			t.Error("a command has not replaced them")
		}
	})
}

func TestTheLeaderHearsOfAFailedErasure(t *testing.T) {
	defer supply(t)
	supply(t, "key")
	play(t, 3, func(c *cluster) {
		for _, alerts := range []string{"on", "off"} {
			for want, err := range []error{nil, errors.New("the volume is full")} {
				c.members[2].alerter.SetErasure(err)
				time.Sleep(minute)
				if got := c.first().Facts().Failures; len(got) != want || want > 0 && got[0].Member != "p2" {
					t.Errorf("with alerts %s, after %v: %v", alerts, err, got)
				}
			}
			c.must(c.first().Set(c.t.Context(), c.first().quorum, nil, true))
		}
	})
}
