package alerter

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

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
		c.must(c.first().Mute(t.Context(), c.first().quorum, alert.Problem{Code: health.BackupOld}, time.Hour))
		supply(t, "new")
		newer := secrets.SealValue(encode(policy{Settings: alert.Settings{alert.Ntfy: "http://a/newer"}}))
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
			c.must(c.first().Set(t.Context(), c.first().quorum, nil, true))
		}
	})
}
