package alerter

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"ashlar/internal/secrets"
	"ashlar/placement/alert"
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
