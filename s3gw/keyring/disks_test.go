package keyring

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

func TestMain(m *testing.M) {
	kdf.WeakenForTests()
	m.Run()
}

// site is a quorum, its data disks and some gateways, in virtual time.
type site struct {
	t    *testing.T
	rows meta.Store

	mu       sync.Mutex
	m        *topology.Map
	onDisks  topology.DiskKeys
	stuck    bool // the hosts write nothing
	versions int
	gateways []*testGateway
}

type testGateway struct {
	*Live
	name, path, secret string
	offDisks           bool
	vault              *Ring
	stop               func()
}

func newSite(t *testing.T, text string, gateways int) *site {
	s := &site{t: t, rows: metatest.NewModel(), m: &topology.Map{Level: topology.Level7, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}}
	for i := range gateways {
		g := &testGateway{name: fmt.Sprint("g", i), path: filepath.Join(t.TempDir(), "keyring"), secret: "first secret"}
		g.write(t, text)
		s.gateways = append(s.gateways, g)
	}
	go func() {
		for ashlar.Sleep(t.Context(), 300*time.Millisecond) == nil {
			s.edit(func(m *topology.Map) {
				if !s.stuck && m.Keys.Version != 0 {
					m.Keys.Stored, m.Stored, s.onDisks = m.Keys.Version, topology.StoresHiddenNames, m.Keys
				}
			})
		}
	}()
	return s
}

func (g *testGateway) write(t *testing.T, text string) {
	noError(t, os.WriteFile(g.path, []byte(text), 0o600))
}

func (s *site) edit(change func(*topology.Map)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.m = s.m.Clone()
	change(s.m)
}

func (s *site) maps() *topology.Map {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.m
}

func (s *site) setKeys(_ context.Context, keys topology.DiskKeys) (err error) {
	s.edit(func(m *topology.Map) {
		switch {
		case m.Keys.Sealed == keys.Sealed:
			m.Keys.Names = keys.Names
		case m.Keys.Version != keys.Version || m.Keys.Names != "" && m.Keys.Names != keys.Names:
			err = errors.New("stale")
		default:
			m.Keys.Version, m.Keys.Sealed, m.Keys.Names = keys.Version+1, keys.Sealed, keys.Names
			s.versions++
		}
	})
	return err
}

func (s *site) status(context.Context) (st health.Status, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gateways {
		if g.stop != nil {
			st.Gateways = append(st.Gateways, health.Gateway{Name: g.name, ReportsKeys: true, KeyringMismatch: g.Mismatched()})
		}
	}
	return st, nil
}

func (s *site) start(g *testGateway) {
	l, err := Follow(g.path)
	noError(s.t, err)
	l.Self.Name, l.OffDisks = g.name, g.offDisks
	if g.vault != nil {
		l.Vault, l.Self.Vault = g.vault, true
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	l.SetSecret(ctx, Secret{Value: g.secret, RootAccessKey: "ADMIN"})
	run, ended := l.Join(Cluster{Meta: s.rows, Maps: s.maps, Status: s.status, SetDiskKeys: s.setKeys}), make(chan struct{})
	s.edit(func(*topology.Map) { g.Live, g.stop = l, func() { cancel(); <-ended } })
	go func() { run(ctx); close(ended) }()
}

func (s *site) kill(g *testGateway) {
	g.stop()
	s.edit(func(*topology.Map) { g.stop = nil })
}

func (s *site) setSecret(g *testGateway, secret string) {
	g.secret = secret
	if g.stop != nil {
		g.SetSecret(s.t.Context(), Secret{Value: secret, RootAccessKey: "ADMIN"})
	}
}

func (s *site) sealed() *Sealed {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	sealed, err := ParseSealed(s.onDisks.Sealed)
	noError(s.t, err)
	return sealed
}

// recovered returns the keyring that a secret gets from the disks, or "".
func (s *site) recovered(secret string) string {
	opened, err := s.sealed().Open(secret)
	if err != nil {
		return ""
	}
	return string(opened.Keyring)
}

func line(kind, name string) string { return kind + " " + name + " " + key() + "\n" }

func TestTheFirstWriteWaitsForTheDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 1)
		s.start(s.gateways[0])
		noError(t, s.gateways[0].Check(t.Context()))
		if got := s.recovered("first secret"); got != text || !s.maps().HidesNames() {
			t.Errorf("the disks have %q", got)
		}
		if strings.Contains(s.maps().Keys.Sealed, strings.Fields(text)[2]) || strings.Contains(s.maps().Keys.Sealed, "first") {
			t.Error("the disks show the key or its name")
		}
		text = "https-ca " + key() + "\n" + text
		s.gateways[0].write(t, text)
		time.Sleep(5 * time.Second)
		if s.recovered("first secret") != text {
			t.Error("the disks lack the secret of the CA")
		}
	})
}

func TestANewStoreAcceptsNoWriteWithoutTheDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, line(KindS3, "first"), 1)
		s.edit(func(*topology.Map) { s.stuck = true })
		g := s.gateways[0]
		s.start(g)
		time.Sleep(time.Hour)
		if err := g.Check(t.Context()); !ashlar.Is(err, ashlar.Unavailable) || g.Report().DiskKeysProblem == "" {
			t.Fatalf("%v; %+v", err, g.Report())
		}
		s.edit(func(*topology.Map) { s.stuck = false })
		noError(t, g.Check(t.Context()))
	})
}

func TestAnUpgradeGetsTheKeysWithoutAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 1)
		s.edit(func(m *topology.Map) { m.Level = topology.Level6 })
		g, began := s.gateways[0], time.Now()
		s.start(g)
		noError(t, g.Check(t.Context()))
		if time.Since(began) > 0 {
			t.Errorf("the first write has waited %v", time.Since(began))
		}
		time.Sleep(time.Minute)
		if s.maps().Keys.Version != 0 || g.Report().DiskKeysProblem != "" {
			t.Fatalf("beside version 6: %+v, %+v", s.maps().Keys, g.Report())
		}
		s.edit(func(m *topology.Map) { m.Level = topology.Level7 })
		time.Sleep(2 * time.Second)
		if s.recovered("first secret") != text {
			t.Error("the disks lack the keyring")
		}
	})
}

func TestANewKeyIsNotUsedBeforeTheDisksHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.edit(func(*topology.Map) { s.stuck = true })
		g.write(t, text+line(KindS3, "second")+line(KindKMS, "named"))
		time.Sleep(time.Minute)
		_, _, err := g.Seal(t.Context(), store.SSEKMS, "named", sse.NewKey(), nil)
		if used := g.Selects(store.SSES3, ""); used != "first" || !ashlar.Is(err, ashlar.Unavailable) || g.Report().DiskKeysProblem == "" {
			t.Fatalf("it seals with %s; a named key: %v; %+v", used, err, g.Report())
		}
		s.edit(func(*topology.Map) { s.stuck = false })
		time.Sleep(10 * time.Second)
		if g.Selects(store.SSES3, "") != "second" || g.Report().DiskKeysProblem != "" {
			t.Errorf("afterwards: %+v", g.Report())
		}
	})
}

func TestAReplacedSecretOpensNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.setSecret(g, "second secret")
		if s.recovered("second secret") != text || namesKey(t, s.sealed(), nil, "first secret", nil) != nil {
			t.Fatal("when the gateway accepts the new secret, the disks still need the old one")
		}
		s.kill(g)
		s.setSecret(g, "third secret")
		s.start(g)
		noError(t, g.Check(t.Context()))
		if s.recovered("third secret") != text {
			t.Error("when the restarted gateway is ready, the disks still need the old secret")
		}
	})
}

func TestAReplacedSecretSealsAgainOnlyByCommand(t *testing.T) {
	for _, returns := range []string{"by a reload", "by a restart", "at another gateway"} {
		synctest.Test(t, func(t *testing.T) {
			text := line(KindS3, "first")
			s := newSite(t, text, 2)
			g := s.gateways[0]
			s.start(g)
			noError(t, g.Check(t.Context()))
			s.setSecret(g, "second secret")
			s.kill(g)
			s.setSecret(g, "third secret") // so the gateway cannot open the version that it replaces
			s.start(g)
			noError(t, g.Check(t.Context()))
			if returns != "by a reload" {
				s.kill(g)
			}
			if returns == "at another gateway" {
				g = s.gateways[1]
			}
			s.setSecret(g, "first secret")
			if g.stop == nil {
				s.start(g)
			}
			want := func(secret string, reported bool) {
				t.Helper()
				noError(t, g.Check(t.Context()))
				time.Sleep(time.Minute)
				if problem := g.Report().DiskKeysProblem; s.recovered(secret) != text || IsReplacedSecret(problem) != reported {
					t.Fatalf("%s: want the disks to need the %s; the gateway reports %q", returns, secret, problem)
				}
			}
			want("third secret", true)
			_, err := UpdateRoster(t.Context(), s.rows, func(r *Roster) error { r.Overwrite = s.maps().Keys.Version; return nil })
			noError(t, err)
			want("first secret", false)
			s.setSecret(g, "third secret")
			want("first secret", true)
			s.setSecret(g, "fourth secret")
			want("fourth secret", false)
		})
	}
}

// wantSecret checks that the disks come to need a secret, and that no running gateway reports a problem.
func (s *site) wantSecret(secret string) {
	s.t.Helper()
	time.Sleep(time.Minute)
	if s.recovered(secret) == "" {
		s.t.Fatalf("the %s does not open the disks", secret)
	}
	for _, g := range s.gateways {
		if g.stop != nil && g.Report().DiskKeysProblem != "" {
			s.t.Fatalf("with the %s, %s reports %q", secret, g.name, g.Report().DiskKeysProblem)
		}
	}
}

func TestASecretThatIsRestoredSoonAfterItsRotationSealsNothing(t *testing.T) {
	for _, how := range []string{"reload", "restart"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, line(KindS3, "first"), 1)
			g := s.gateways[0]
			s.start(g)
			s.wantSecret("first secret")
			s.setSecret(g, "second secret")
			s.wantSecret("second secret")
			if how != "reload" {
				s.kill(g)
			}
			s.setSecret(g, "first secret")
			if g.stop == nil {
				s.start(g)
			}
			time.Sleep(time.Minute)
			if problem := g.Report().DiskKeysProblem; namesKey(t, s.sealed(), nil, "first secret", nil) != nil || !IsReplacedSecret(problem) {
				t.Errorf("%s: the replaced secret opens the disks, or is not reported: %q", how, problem)
			}
			s.setSecret(g, "second secret")
			s.wantSecret("second secret")
		})
	}
}

func TestARollingChangeOfTheSecretNeedsNoCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, line(KindS3, "first"), 2)
		early, late := s.gateways[0], s.gateways[1]
		s.start(early)
		s.wantSecret("first secret")
		s.start(late)
		s.setSecret(early, "second secret")
		versions := s.maps().Keys.Version
		time.Sleep(10 * time.Minute)
		if s.maps().Keys.Version != versions || s.recovered("second secret") == "" || late.Report().DiskKeysProblem == "" {
			t.Fatalf("while both run: version %d after %d; %+v", s.maps().Keys.Version, versions, late.Report())
		}
		s.kill(early)
		time.Sleep(time.Minute)
		if s.recovered("second secret") == "" {
			t.Fatal("the late gateway has undone the change")
		}
		s.start(early)
		time.Sleep(2 * time.Hour)
		s.setSecret(late, "second secret")
		s.wantSecret("second secret")
	})
}

func TestASecretThatTheDisksLackIsReportedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, line(KindS3, "first"), 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.edit(func(*topology.Map) { s.stuck = true })
		s.setSecret(g, "second secret")
		if g.Report().DiskKeysProblem == "" {
			t.Error("the gateway accepts the secret, and reports nothing")
		}
	})
}

func TestTheKeyringLeavesTheDisksAfterTheMoveToAKeyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.kill(g)
		g.vault, _ = Parse([]byte(line(KindS3, "server")))
		s.start(g)
		time.Sleep(time.Minute)
		if s.recovered("first secret") != text {
			t.Fatal("data needs the keyring, but the disks have dropped it")
		}
		_, err := UpdateRoster(t.Context(), s.rows, func(r *Roster) error { r.Accepted[0].Unused = time.Now(); return nil })
		noError(t, err)
		time.Sleep(time.Minute)
		if s.sealed().HasKeyring || !bytes.Equal(namesKey(t, s.sealed(), nil, "", g.vault), s.maps().NamesKey()) {
			t.Error("want the disks to have no keyring, and the key server to open their names")
		}
	})
}

func TestAGatewayWithoutKeysStillRenewsTheSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, line(KindS3, "first"), 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.kill(g)
		_, err := UpdateRoster(t.Context(), s.rows, func(r *Roster) error { r.Abandon("first", nil); return nil })
		noError(t, err)
		g.path, g.secret = "", "second secret"
		s.start(g)
		time.Sleep(5 * time.Second)
		if !bytes.Equal(namesKey(t, s.sealed(), nil, "second secret", nil), s.maps().NamesKey()) {
			t.Errorf("the new secret does not open the names: %+v", g.Report())
		}
	})
}

func TestKeyringOffTheDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.kill(g)
		g.offDisks = true
		s.start(g)
		noError(t, g.Check(t.Context()))
		ring, _ := Parse([]byte(text))
		foreign, _ := Parse([]byte(line(KindS3, "first")))
		sealed := s.sealed()
		if opened, err := sealed.Open("first secret"); err != nil || opened.Keyring != nil || sealed.HasKeyring {
			t.Errorf("the disks still have the keyring: %v", err)
		}
		if !bytes.Equal(namesKey(t, sealed, ring, "", nil), s.maps().NamesKey()) || namesKey(t, sealed, foreign, "", nil) != nil {
			t.Error("want the names to open with a copy of the keyring, and with no other")
		}
	})
}

// All state went back to before a rotation, and to before the upgrade.
func TestAnOlderKeyringDoesNotReplaceThatOnTheDisks(t *testing.T) {
	testOlderKeyring(t, false)
	testOlderKeyring(t, true)
}

func testOlderKeyring(t *testing.T, firstRemoved bool) {
	synctest.Test(t, func(t *testing.T) {
		first, second := line(KindS3, "first"), line(KindS3, "second")
		older, newer := first, first+second
		if firstRemoved {
			newer = second
		}
		s := newSite(t, newer, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.kill(g)
		names := s.maps().Keys.Names
		s.edit(func(m *topology.Map) { m.Keys.Names, s.rows = "", metatest.NewModel() })
		g.write(t, older)
		s.start(g)
		time.Sleep(time.Minute)
		if problem := g.Report().DiskKeysProblem; s.recovered("first secret") != newer || !strings.Contains(problem, "ashlar keyring recover") || s.maps().Keys.Names != names {
			t.Fatalf("the disks have %q; the gateway reports %q", s.recovered("first secret"), problem)
		}
		g.write(t, first+second)
		time.Sleep(10 * time.Second)
		if g.Report().DiskKeysProblem != "" {
			t.Errorf("with the newer keyring: %+v", g.Report())
		}
	})
}

func TestGatewaysThatDifferDoNotTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := line(KindS3, "first")
		s := newSite(t, text, 2)
		a, b := s.gateways[0], s.gateways[1]
		s.start(a)
		noError(t, a.Check(t.Context()))
		b.secret = "other secret"
		s.start(b)
		time.Sleep(time.Minute)
		if s.versions != 1 || !strings.Contains(b.Report().DiskKeysProblem, "another root key") {
			t.Fatalf("%d versions; %+v", s.versions, b.Report())
		}
		s.kill(a)
		time.Sleep(5 * time.Second)
		if s.recovered("other secret") != text || b.Report().DiskKeysProblem != "" {
			t.Errorf("the gateway that is left has not taken over: %+v", b.Report())
		}
	})
}

// Whatever a gateway seals, the disks open at that moment with a secret that some gateway has had.
func TestRotationsWithKills(t *testing.T) {
	for n := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			seed := seedtest.Seed(t) + n
			r, text := rand.New(rand.NewPCG(seed, 0)), line(KindS3, "k0")
			s, secrets := newSite(t, text, 1+r.IntN(3)), []string{"first secret"}
			for _, g := range s.gateways {
				s.start(g)
				noError(t, g.Check(t.Context()))
			}
			for step := range 60 {
				switch g := s.gateways[r.IntN(len(s.gateways))]; r.IntN(8) {
				case 0:
					text += line([]string{KindS3, KindKMS}[r.IntN(2)], fmt.Sprint("k", step+1))
				case 1, 2:
					g.write(t, text)
				case 3:
					secrets = append(secrets, fmt.Sprint("secret ", step))
					s.setSecret(g, secrets[len(secrets)-1])
				case 4:
					s.edit(func(*topology.Map) { s.stuck = r.IntN(3) == 0 })
				case 5:
					if g.stop != nil {
						s.kill(g)
					}
				default:
					if g.stop == nil {
						s.start(g)
					}
				}
				time.Sleep(time.Duration(r.IntN(4000)) * time.Millisecond)
				for _, g := range s.gateways {
					s.sealAndRecover(seed, g, secrets, r)
				}
			}
			s.edit(func(*topology.Map) { s.stuck = false })
			for _, g := range s.gateways {
				g.write(t, text)
				if g.stop == nil {
					s.start(g)
				}
				s.setSecret(g, "last secret")
			}
			time.Sleep(time.Minute)
			if s.recovered("last secret") != text || slices.ContainsFunc(s.gateways, func(g *testGateway) bool { return g.Report().DiskKeysProblem != "" }) {
				t.Errorf("seed %d: the disks have %q in the end", seed, s.recovered("last secret"))
			}
		})
	}
}

func (s *site) sealAndRecover(seed uint64, g *testGateway, secrets []string, r *rand.Rand) {
	if g.stop == nil {
		return
	}
	mode, name, data := store.SSES3, "", sse.NewKey()
	if names := g.KMSKeys(); len(names) > 0 && r.IntN(2) == 0 {
		mode, name = store.SSEKMS, names[len(names)-1]
	}
	used, sealed, err := g.Seal(s.t.Context(), mode, name, data, nil)
	opens := func(secret string) bool {
		ring, _ := Parse([]byte(s.recovered(secret)))
		got, err := ring.Open(s.t.Context(), mode, used, sealed, nil)
		return err == nil && got == data
	}
	if err == nil && !slices.ContainsFunc(secrets, opens) {
		s.t.Fatalf("seed %d: %s seals with %s, which the disks lack", seed, g.name, used)
	}
}

func TestATooLargeKeyringNamesTheRemedy(t *testing.T) {
	ring, _ := Parse([]byte(strings.Repeat("# comment\n", 20_000) + line(KindS3, "first")))
	w := wish{ring: ring, withKeyring: true, secret: Secret{Value: "secret"}}
	if _, err := w.seal(t.Context(), "g", sse.NewKey(), secretHistory{}, &stretched{}); err == nil || !strings.Contains(err.Error(), "keyring-on-disks = false") {
		t.Errorf("got %v", err)
	}
}

func TestAReplacedHTTPSCADoesNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := line(KindS3, "first")
		s := newSite(t, "https-ca "+key()+"\n"+keys, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.kill(g)
		g.write(t, keys)
		s.start(g)
		noError(t, g.Check(t.Context()))
		if s.recovered("first secret") != keys {
			t.Error("the disks keep the secret of the previous CA")
		}
	})
}

func TestAGatewayThatIsKilledAfterAMoveHoldsNoKeyBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := line(KindS3, "first")
		s := newSite(t, first, 1)
		g := s.gateways[0]
		s.start(g)
		noError(t, g.Check(t.Context()))
		s.kill(g)
		_, err := UpdateRoster(t.Context(), s.rows, func(r *Roster) error { r.Gateways[0].Listen = ":9000"; return nil })
		noError(t, err)
		s.start(g)
		synctest.Wait()
		s.kill(g)
		if r, _ := ReadRoster(t.Context(), s.rows); len(r.Gateways) != 2 {
			t.Fatalf("want the kill to come before the previous entry is dropped: %+v", r.Gateways)
		}
		time.Sleep(2 * movedFor)
		g.write(t, first+line(KindS3, "second"))
		s.start(g)
		time.Sleep(time.Minute)
		r, _ := ReadRoster(t.Context(), s.rows)
		if len(r.Gateways) != 1 || r.Gateways[0].Current.Name != "second" || !r.Gateways[0].Moved.IsZero() {
			t.Errorf("the entries are %+v; the gateway reports %q", r.Gateways, g.Report().Waiting)
		}
	})
}

func namesKey(t *testing.T, s *Sealed, ring *Ring, secret string, vault store.Keys) []byte {
	t.Helper()
	names, err := s.NamesKey(t.Context(), ring, secret, vault)
	noError(t, err)
	return names
}
