package sitesync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/replication"
)

// setup is what an operator has given a site beside its metadata.
type setup struct {
	offers Offers
	// status has all of the health status but its first word.
	status               health.Status
	statusErr, keyServer error
	// rejectsPeer stands for a root key or certificate that the other site does not know.
	rejectsPeer bool
	// reportsFull gives a site with a limited capacity the health code FULL.
	reportsFull bool
	// peerKey is the access key and secret-file of the target that leads to the other site.
	peerKey *iam.KeyConfig
}

type guardedSetup struct {
	sync.Mutex
	setup
}

func (g *guardedSetup) get() setup {
	g.Lock()
	defer g.Unlock()
	return g.setup
}

func (g *guardedSetup) change(fn func(*setup)) {
	g.Lock()
	defer g.Unlock()
	fn(&g.setup)
}

func (g *guardedSetup) offered() Offers                 { return g.get().offers }
func (g *guardedSetup) checkKeys(context.Context) error { return g.get().keyServer }

func (s *site) addClass(name string) {
	s.changeMap(func(m *topology.Map) {
		m.Tables = slices.Clone(m.Tables)
		m.SetTable(m.TableCount(), topology.Table{Class: name})
	})
}

// when returns the value in a slice, or nil.
func when[T any](holds bool, value T) []T {
	if !holds {
		return nil
	}
	return []T{value}
}

// Abilities come and go at both sites, and the roles change. Both name exactly what only the primary has.
func TestReadinessAgainstModel(t *testing.T) {
	abilities := []struct {
		named string
		set   func(s *site, u *setup, has bool)
	}{
		{`class "FAST"`, func(s *site, _ *setup, has bool) {
			s.changeMap(func(m *topology.Map) { m.Tables = nil })
			if has {
				s.addClass("FAST")
			}
		}},
		{`key "hr"`, func(_ *site, u *setup, has bool) { u.offers.KMSKeys = when(has, "hr") }},
		{"AES256", func(_ *site, u *setup, has bool) { u.offers.Encryptions = when(has, "AES256") }},
		{`target "lake"`, func(_ *site, u *setup, has bool) { u.offers.NotifyTargets = when(has, "lake") }},
		{"[ldap]", func(_ *site, u *setup, has bool) { u.offers.Settings = when(has, "[ldap]") }},
		{`region "eu"`, func(_ *site, u *setup, has bool) { u.offers.Region = strings.Join(when(!has, "eu"), "") }},
		{"(FULL)", func(_ *site, u *setup, has bool) { u.status.Codes = when(!has, health.Code{Code: health.Full}) }},
	}
	inWorld(t, func(t *testing.T, w *world, first, second *site) {
		random := seedtest.Rand(t)
		w.pair(0)
		for range racetest.Scaled(15, 5) {
			var want []string
			for _, a := range abilities {
				needs, has := random.IntN(2) == 0, random.IntN(3) > 0
				first.setup.change(func(u *setup) { a.set(first, u, needs) })
				second.setup.change(func(u *setup) { a.set(second, u, has) })
				want = append(want, when(needs && !has, a.named)...)
			}
			time.Sleep(healthEvery + 4*tickEvery)
			for _, s := range w.sites {
				status := s.status()
				if !slices.EqualFunc(status.NotReady, want, strings.Contains) || (status.Problem == "") != (want == nil) || (s.any().Report().NotReady == "") != (want == nil) {
					t.Fatalf("%s says %+v; want %q", s.name, status, want)
				}
			}
			status, err := second.any().RunPromotion(t.Context(), Promotion{})
			if err != nil || status.Role != primary {
				t.Fatalf("the switch-over returns %+v, %v", status, err)
			}
			first, second = second, first
		}
	})
}

func TestFaultsOfOneSiteShowAtBoth(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.pair(0)
		for _, c := range []struct {
			at    *site
			fault setup
			says  string
		}{
			{west, setup{keyServer: errors.New("permission denied")}, "key server fails (permission denied)"},
			{west, setup{status: health.Status{Gateways: []health.Gateway{{Name: "g1", HTTPSExpires: time.Now()}}}}, "g1 has expired"},
			{west, setup{status: health.Status{Room: &health.Room{ReclaimableBytes: 1}, Codes: []health.Code{{Code: health.Full}}}}, "(FULL)"},
			{west, setup{statusErr: errLink}, "health is unknown"},
			{west, setup{rejectsPeer: true}, errLink.Error()},
			{east, setup{rejectsPeer: true}, errLink.Error()},
		} {
			c.at.setup.change(func(u *setup) { *u = c.fault })
			time.Sleep(conditionFor + 3*healthEvery)
			for _, s := range w.sites {
				if status, report := s.status(), s.any().Report(); !strings.Contains(status.Problem, c.says) || report.NotReady == "" || report.NoPrimary != "" {
					t.Errorf("%s says %+v and %+v; want %q", s.name, status, report, c.says)
				}
			}
			c.at.setup.change(func(u *setup) { *u = setup{status: health.Status{Codes: []health.Code{{Code: health.NearFull}}}} })
			for _, s := range w.sites {
				w.await("only a warning is left", func() bool {
					return s.status().Problem == "" && s.any().Report().NotReady == "" && len(s.status().Warnings) == 1
				})
			}
		}
	})
}

func TestWhatAProfileLacks(t *testing.T) {
	small, large := condition{UsableBytes: 1 << 30}, condition{StoredBytes: 2 << 30}
	keys := func(id, digest string) profile { return profile{Keys: map[string]string{id: digest}} }
	for i, c := range []struct {
		primary, standby profile
		says             string
	}{
		{profile{Condition: large}, profile{Condition: small, Partial: true}, "add capacity"},
		{profile{Condition: large}, profile{Condition: small}, ""},
		{keys("K", "a"), keys("K", "a"), ""},
		{keys("K", "a"), keys("K", "b"), `access key "K"`},
		{keys("K", "a"), profile{}, `access key "K"`},
		{profile{}, keys("K", "a"), `access key "K"`},
		{profile{RootKey: "K"}, keys("K", "a"), ""},
		{profile{Accounts: []string{"222"}}, profile{}, "account 222"},
		{profile{Targets: strings.Split("abcdefghijkl", "")}, profile{}, `target "j", and 2 more`},
	} {
		if got := c.standby.lacks(&c.primary); !slices.EqualFunc(got, when(c.says != "", c.says), strings.Contains) {
			t.Errorf("case %d: got %q, want %q", i, got, c.says)
		}
	}
}

func TestStandbyReportsThatThereIsNoPrimary(t *testing.T) {
	for name, lose := range map[string]func(*site){
		"lost":            (*site).halt,
		"installed again": func(s *site) { s.halt(); s.wipe(); s.start() },
		"recovered":       func(s *site) { s.changeMap(func(m *topology.Map) { m.Generation++ }) },
		"removed":         func(s *site) { s.w.must(s.any().Remove(s.w.t.Context(), false)) },
	} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.pair(0)
			lose(east)
			time.Sleep(noPrimaryAfter + 2*tickEvery)
			if report := west.any().Report(); report.NoPrimary == "" || !report.Standby {
				t.Errorf("the primary was %s, and the standby reports %+v", name, report)
			}
			west.promote(true)
			w.await(fmt.Sprint("the report ends after the primary was ", name), func() bool { return west.any().Report().NoPrimary == "" })
		})
	}
}

// awaitWarning waits until both sites have only a warning with a text, or none. Neither may report a problem.
func (w *world) awaitWarning(text string) {
	w.t.Helper()
	for _, s := range w.sites {
		w.await(fmt.Sprintf("%s warns of %q", s.name, text), func() bool {
			return slices.EqualFunc(s.status().Warnings, when(text != "", text), strings.Contains)
		})
		if status, report := s.status(), s.any().Report(); status.Problem != "" || report.NotReady != "" {
			w.t.Errorf("%s says %+v and %+v", s.name, status, report)
		}
	}
}

func (l link) signingKey() (iam.KeyConfig, error) {
	if key := l.to.other().setup.get().peerKey; key != nil {
		return *key, nil
	}
	return iam.KeyConfig{}, errLink
}

func TestSharedRootSecretIsAWarning(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.pair(time.Hour)
		for _, s := range w.sites { // either site notices it alone
			own, err := replication.SiteSecret("other-id", "secret of "+s.name)
			w.must(err)
			s.setup.change(func(u *setup) { u.peerKey = &iam.KeyConfig{AccessKey: "other-id", SecretKey: own} })
			w.awaitWarning("the same root secret")
			s.setup.change(func(u *setup) {
				u.peerKey = &iam.KeyConfig{AccessKey: "other-id", SecretKey: replication.SiteSecretPrefix + "another"}
			})
			w.awaitWarning("")
		}
		east.setup.change(func(u *setup) { u.peerKey = &iam.KeyConfig{AccessKey: "root", SecretKey: "secret of west"} })
		w.awaitWarning(rootSecretWarning)
	})
}

func TestSharedKeyOfTheRootAccountIsAWarning(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		declare := func(further ...iam.KeyConfig) {
			for _, s := range w.sites {
				s.halt()
				s.accounts = []iam.AccountConfig{
					{ID: "operator", Keys: append(further, iam.KeyConfig{AccessKey: s.rootKey, SecretKey: "secret of " + s.name})},
					{ID: "team", Keys: []iam.KeyConfig{{AccessKey: "app", SecretKey: "shared"}}},
				}
				s.start()
			}
		}
		declare(iam.KeyConfig{AccessKey: "admin", SecretKey: "shared"})
		w.pair(0)
		w.awaitWarning("")
		w.pair(time.Hour)
		w.awaitWarning(`the access key "admin"`)
		declare()
		w.awaitWarning("")
	})
}

func TestStatusSaysThatOverwritesAreNotKept(t *testing.T) {
	for role, want := range map[string]bool{primary: true, standby: false} {
		st := &state{standing: standing{Role: role}, KeepDeleted: time.Hour}
		st.compareProfiles(&profile{KeepsOverwritten: true}, nil, time.Now())
		if strings.Contains(fmt.Sprint(st.warnings()), "keeps no overwritten content") != want {
			t.Errorf("with a site of version 5, the %s warns of %q", role, st.warnings())
		}
	}
}
