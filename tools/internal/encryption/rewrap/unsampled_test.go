package rewrap

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
)

// unsampled is a cluster in which only one object needs the key "rare". Neither the roster nor the
// sample shows that key.
type unsampled struct {
	*rig
	common, rare string // lines of the keyring
	kind, kms    string // of the rare key; kms is empty for SSE-S3
}

func withUnsampledKey(t *testing.T, test func(*testing.T, *unsampled)) {
	for _, roster := range []string{"older", "absent"} {
		for kind, kms := range map[string]string{keyring.KindS3: "", keyring.KindKMS: "rare"} {
			t.Run(roster+" "+kind, func(t *testing.T) {
				inRig(t, func(t *testing.T, r *rig) {
					u := &unsampled{rig: r, common: line(keyring.KindS3, "common"), rare: line(kind, "rare"), kind: kind, kms: kms}
					g := r.start("g", u.common)
					for i := range 100 {
						must(g.put(fmt.Sprint("a", i), ""))
					}
					before := r.snapshot()
					g.copy(u.common + u.rare)
					pass()
					must(g.put("z", kms))
					g.stop()
					if roster == "absent" {
						before = snapshot{}
					}
					r.restoreRoster(before)
					for _, k := range must(store.SampleSealedKeys(t.Context(), r.Meta, r.Shards)) {
						if k.KeyID == "rare" {
							t.Fatal("the sample has the rare key")
						}
					}
					test(t, u)
				})
			})
		}
	}
}

func (u *unsampled) usage(r *Report) *Usage { return r.of(keyring.Key{Kind: u.kind, Name: "rare"}) }

// `ashlar keyring remove` removes only a key that a scan calls unused.
func TestUnsampledKeyIsNeverUnused(t *testing.T) {
	withUnsampledKey(t, func(t *testing.T, u *unsampled) {
		all := u.rare + u.common // the rare key is not the current one
		if u.kms != "" {
			all = line(keyring.KindKMS, "default") + all
		}
		g := u.start("g", all)
		defer g.stop()
		for _, abandoned := range []bool{false, true} {
			if abandoned {
				must(0, u.Forget(t.Context(), nil, []string{"rare"}))
			}
			time.Sleep(2 * time.Minute)
			report := must(u.Survey(t.Context()))
			if rare := u.usage(report); report.Unsure != "" || rare.Versions != 1 || !rare.UnusedSince.IsZero() {
				t.Errorf("abandoned: %v, unsure: %q, %+v", abandoned, report.Unsure, rare)
			}
		}
	})
}

func TestRewrapKeepsTheObjectsOfAnUnsampledKey(t *testing.T) {
	withUnsampledKey(t, func(t *testing.T, u *unsampled) {
		next := line(keyring.KindS3, "next")
		g := u.start("g", u.common+next)
		defer g.stop()
		pass()
		report := must(u.Rewrap(t.Context(), Request{Ring: must(keyring.Parse([]byte(u.common + next)))}))
		if rare := u.usage(report); rare.Versions != 1 || !rare.UnusedSince.IsZero() {
			t.Errorf("%+v", rare)
		}
		g.copy(u.rare + next)
		pass()
		if len(u.unreadable(g)) > 0 {
			t.Errorf("the key was found, but the gateway cannot open %v", u.unreadable(g))
		}
	})
}

func TestGatewayReportsAnUnsampledKeyThatItLacks(t *testing.T) {
	for why, hasOther := range map[string]bool{"its keyring lacks": false, "a different key": true} {
		t.Run(why, func(t *testing.T) {
			withUnsampledKey(t, func(t *testing.T, u *unsampled) {
				file := u.common
				if hasOther {
					file += line(u.kind, "rare")
				}
				g := u.start("g", file)
				defer g.stop()
				pass()
				if !u.unreadable(g)["rare"] {
					t.Fatal("the gateway opens the object")
				}
				time.Sleep(time.Minute)
				if problem := g.Report().Problem; !strings.Contains(problem, why) || !strings.Contains(problem, u.kind+" rare") || !g.ready() {
					t.Fatalf("ready: %v, %+v", g.ready(), g.Report())
				}
				if hasOther { // one file cannot have both keys
					return
				}
				g.copy(u.rare + u.common)
				pass()
				if g.Report().Problem != "" || len(u.unreadable(g)) > 0 {
					t.Errorf("with the key: %+v", g.Report())
				}
			})
		})
	}
}

// Which of two files is the right one cannot be told from the roster.
func TestScanNamesAnUnsampledKeyThatAGatewayLacks(t *testing.T) {
	withUnsampledKey(t, func(t *testing.T, u *unsampled) {
		for _, g := range []struct{ name, file string }{{"g", u.common}, {"last copy", u.common + u.rare}} {
			defer u.start(g.name, g.file).stop()
			pass()
			var text strings.Builder
			must(0, must(u.Survey(t.Context())).Render(&text))
			if got := text.String(); !strings.Contains(got, "Data needs "+u.kind+" rare, which is not confirmed on g:") || strings.Contains(got, "rare is an old key") {
				t.Errorf("after the start of %s:\n%s", g.name, got)
			}
		}
	})
}

func TestUnsampledKeyIsAbandoned(t *testing.T) {
	withUnsampledKey(t, func(t *testing.T, u *unsampled) {
		g := u.start("g", u.common)
		defer g.stop()
		pass()
		u.unreadable(g)
		if err := u.Forget(t.Context(), nil, []string{"misspelled"}); err == nil {
			t.Error("a key that nothing names was abandoned")
		}
		if err := u.Forget(t.Context(), nil, []string{"rare"}); err != nil {
			t.Fatal(err)
		}
		u.unreadable(g)
		pass()
		if g.Report().Problem != "" || !u.usage(must(u.Survey(t.Context()))).Abandoned {
			t.Errorf("%+v", g.Report())
		}
	})
}

// A restart or a quiet day must not hide a missing key, whether a read or a scan has found it.
func TestReportOfAnUnsampledKeyLasts(t *testing.T) {
	finders := map[string]func(*testing.T, *unsampled, *rigGateway){
		"read": func(_ *testing.T, u *unsampled, g *rigGateway) { u.unreadable(g) },
		"scan": func(t *testing.T, u *unsampled, _ *rigGateway) { must(u.Survey(t.Context())) },
	}
	for finder, find := range finders {
		t.Run(finder, func(t *testing.T) {
			withUnsampledKey(t, func(t *testing.T, u *unsampled) {
				g := u.start("g", u.common)
				pass()
				find(t, u, g)
				pass()
				g.stop()
				time.Sleep(25 * time.Hour)
				g = u.start("g", u.common)
				defer g.stop()
				time.Sleep(2 * time.Minute)
				if !strings.Contains(g.Report().Problem, "lacks "+u.kind+" rare") || !g.ready() {
					t.Fatalf("after a restart, ready: %v, %+v", g.ready(), g.Report())
				}
				must(u.Survey(t.Context()))
				pass()
				if g.Report().Problem == "" {
					t.Fatal("a scan has ended the report, although the object needs the key")
				}
				g.copy(u.rare + u.common)
				pass()
				if g.Report().Problem != "" {
					t.Errorf("with the key: %+v", g.Report())
				}
			})
		})
	}
}

func TestReportOfAnUnsampledKeyEndsWithItsObject(t *testing.T) {
	enders := map[string]func(*testing.T, *unsampled){
		"scan":    func(t *testing.T, u *unsampled) { must(u.Survey(t.Context())) },
		"abandon": func(t *testing.T, u *unsampled) { must(0, u.Forget(t.Context(), nil, []string{"rare"})) },
	}
	for ender, end := range enders {
		t.Run(ender, func(t *testing.T) {
			withUnsampledKey(t, func(t *testing.T, u *unsampled) {
				g := u.start("g", u.common)
				defer g.stop()
				pass()
				u.unreadable(g)
				must(g.store.DeleteObject(t.Context(), "bucket", "z", "", "me", store.Conditions{}))
				time.Sleep(2 * time.Minute)
				if g.Report().Problem == "" {
					t.Fatal("the key is not reported")
				}
				end(t, u)
				time.Sleep(2 * time.Minute)
				if g.Report().Problem != "" {
					t.Errorf("%+v", g.Report())
				}
			})
		})
	}
}

// Other gateways may have Vault, and a key that fails to open a damaged row may be removed later.
func TestOnlyAKeyThatTheFileLacksIsSought(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		old, current := line(keyring.KindS3, "old"), line(keyring.KindS3, "current")
		g := r.start("g", old+current)
		defer g.stop()
		pass()
		for name, sealed := range map[string]string{"old": "damaged", "in-vault": "vault:v1:abcd", "absent": "sealed"} {
			if _, err := g.Open(t.Context(), store.SSES3, name, []byte(sealed), nil); err == nil {
				t.Fatalf("%s opens", name)
			}
		}
		sought := func() string { return fmt.Sprint(must(keyring.ReadRoster(t.Context(), r.Meta)).Sought) }
		r.pacer.Idle(25 * time.Hour)
		if sought() != "[sse-s3 absent]" {
			t.Errorf("sought are %s", sought())
		}
		must(r.Survey(t.Context()))
		pass()
		g.copy(current)
		pass()
		if sought() != "[]" || g.Report().Problem != "" || strings.Contains(g.Report().KeyNames, "old") {
			t.Errorf("after the removal, sought are %s: %+v", sought(), g.Report())
		}
	})
}
