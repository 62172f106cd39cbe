package sitesync

import (
	"testing"
	"time"

	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/iam"
)

// declare restarts a site with a secret for the configured key "app", or without that key.
func (s *site) declare(secret string) {
	s.halt()
	s.accounts = []iam.AccountConfig{{ID: "team", Keys: when(secret != "", iam.KeyConfig{AccessKey: "app", SecretKey: secret})}}
	s.start()
}

// A secret works where it is declared, unless its latest change at either site was a removal.
func TestConfiguredKeysAreRevokedAtBothSites(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, first, second *site) {
		random, secrets := seedtest.Rand(t), []string{"", "one", "two"}
		declared, revoked := map[*site]string{first: "one", second: "one"}, map[string]bool{}
		first.declare("one")
		second.declare("one")
		w.pair(0)
		time.Sleep(2 * tickEvery)
		for round := range racetest.Scaled(10, 4) {
			s, secret := w.sites[random.IntN(2)], secrets[random.IntN(3)]
			switch n := random.IntN(4); {
			case round == 0:
				secret = secrets[n&2]
			case n == 0:
				second.promote(false)
				first, second = second, first
			case n == 1: // the first configuration of a site is no change
				s, declared[second] = second, secret
				s.halt()
				s.wipe()
			}
			if declared[s] != secret {
				revoked[declared[s]], revoked[secret] = true, false
			}
			declared[s] = secret
			s.declare(secret)
			time.Sleep(2 * healthEvery)
			w.sync()
			for _, s := range w.sites {
				want := declared[s] != "" && !revoked[declared[s]]
				if s.any().accepts(accessKey{id: "app", secret: declared[s]}) != want {
					t.Fatalf("round %d: the secret %q works at %s: %t", round, declared[s], s.name, !want)
				}
				if warnings := s.status().Warnings; (warnings != nil) != (declared[s] != "" && !want) {
					t.Errorf("round %d: %s warns of %q", round, s.name, warnings)
				}
			}
		}
	})
}

func TestNoSiteRevokesTheOthersRootKey(t *testing.T) {
	st := &state{}
	st.noteKeyChanges(map[string]string{"old-root": "", "their-root": "a", "new-root": "b"}, map[string]string{"new-root": ""}, time.Now())
	if all := st.KeyChanges; all.revokes("old-root", "") || all.revokes("their-root", "") || all.revokes("new-root", "b") || !all.revokes("old-root", "c") {
		t.Errorf("the changes are %+v", all)
	}
}
