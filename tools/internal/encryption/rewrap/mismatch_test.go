package rewrap

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
	"ashlar/s3gw/transit/transittest"
)

func inRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) { test(t, newRig(t)) })
}

// wantMismatch expects that a gateway is not ready, seals nothing, and says why.
func (g *rigGateway) wantMismatch(why string) {
	t := g.rig.t
	t.Helper()
	_, err := g.put("rejected", "")
	if g.ready() || !errors.Is(err, keyring.ErrMismatch) || !ashlar.Is(err, ashlar.Unavailable) || !strings.Contains(g.Report().KeyringMismatch, why) {
		t.Fatalf("%s: want a mismatch with %q, got %v and %+v", g.Self.Name, why, err, g.Report())
	}
}

func (g *rigGateway) wantSeals(key string) {
	g.rig.t.Helper()
	if name, err := g.put("by "+g.Self.Name, ""); err != nil || name != key || g.Report().KeyringMismatch != "" {
		g.rig.t.Fatalf("%s: want a write with %s, got %q, %v", g.Self.Name, key, name, err)
	}
}

func TestGatewayWithAnotherKeyring(t *testing.T) {
	old, next := line("sse-s3", "old"), line("sse-s3", "new")
	for why, wrong := range map[string]string{
		"different key than the cluster under the name sse-s3 new": old + line("sse-s3", "new"),
		"lacks sse-s3 old, sse-s3 new":                             line("sse-s3", "other"),
		"no keyring-file":                                          "",
		"lacks sse-s3 new":                                         old,
		"lacks sse-s3 old":                                         next,
	} {
		for _, roster := range []string{"present", "absent", "older"} {
			t.Run(why+"/roster "+roster, func(t *testing.T) {
				inRig(t, func(t *testing.T, r *rig) {
					g1 := r.start("g1", old)
					must(g1.put("a", ""))
					early := r.snapshot()
					g1.copy(old + next)
					pass()
					g1.wantSeals("new")
					g1.stop()
					switch roster {
					case "absent":
						r.restoreRoster(snapshot{})
					case "older":
						r.restoreRoster(early)
					}

					before := r.snapshot()[rosterRow]
					g2 := r.start("g2", wrong)
					time.Sleep(2 * time.Minute)
					g2.wantMismatch(why)
					if !bytes.Equal(r.snapshot()[rosterRow], before) {
						t.Fatal("it has changed the roster")
					}
					r.start("g1", old+next).wantSeals("new")
					if wrong != "" {
						g2.copy(old + next)
						pass()
						g2.wantSeals("new")
					}
				})
			})
		}
	}
}

func TestSilentShardEndsNoMismatch(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		old := line("sse-s3", "old")
		both := old + line("sse-s3", "new")
		g := r.start("g", old)
		pass()
		before := r.snapshot()
		g.copy(both)
		pass()
		g.wantSeals("new")
		g.stop()

		r.restoreRoster(before) // only the object shows the new key
		g = r.start("g", old)
		defer g.stop()
		pass()
		g.wantMismatch("lacks sse-s3 new")
		r.noScans.Store(true)
		time.Sleep(10 * time.Minute)
		g.wantMismatch("lacks sse-s3 new")
		r.restoreRoster(before)
		pass()
		g.wantMismatch("lacks sse-s3 new")

		g.copy(both)
		pass()
		if !g.ready() {
			t.Errorf("the gateway has all keys, and reports %+v", g.Report())
		}
	})
}

// An operator may overwrite the wrong file, so a key that only this file has must seal nothing.
func TestWrongKeyringBesideASilentShard(t *testing.T) {
	for _, correct := range []bool{false, true} {
		inRig(t, func(t *testing.T, r *rig) {
			old, next := line("sse-s3", "old"), line("sse-s3", "new")
			g := r.start("g", old)
			pass()
			before := r.snapshot()
			g.copy(old + next)
			pass()
			g.wantSeals("new")
			g.stop()

			r.restoreRoster(before) // only the object shows the new key
			r.noScans.Store(true)
			file := old + line("sse-s3", "stray") + line("kms", "named")
			if correct {
				file = old + next + line("kms", "named")
			}
			g = r.start("g", file)
			defer g.stop()
			time.Sleep(10*time.Minute + 5*time.Second)
			if name, err := g.put("unnamed", ""); err != nil || name != "old" || !strings.Contains(g.Report().Waiting, "do not respond") {
				t.Errorf("want a write with the old key, got %q, %v and %+v", name, err, g.Report())
			}
			if _, err := g.put("named", "named"); !ashlar.Is(err, ashlar.Unavailable) {
				t.Errorf("a write with a key that the roster lacks: %v", err)
			}

			r.noScans.Store(false)
			pass()
			if correct {
				g.wantSeals("new")
				must(g.put("named", "named"))
				return
			}
			g.wantMismatch("lacks sse-s3 new")
			g.stop()
			g = r.start("g", old+next)
			pass()
			if !g.ready() || len(r.unreadable(g)) > 0 {
				t.Errorf("the right keyring cannot open %v, and reports %+v", r.unreadable(g), g.Report())
			}
		})
	}
}

// The other shards show a key that the wrong file has too, so the gateway becomes ready.
func TestWrongKeyringThatOpensSomeObjects(t *testing.T) {
	for _, roster := range []string{"older", "lost", "never written"} {
		for kind, named := range map[string]string{"sse-s3": "", "kms": "shared"} {
			t.Run(roster+" "+kind, func(t *testing.T) {
				inRig(t, func(t *testing.T, r *rig) {
					shared := line(kind, "shared")
					right := shared + line("kms", silentKey)
					g := r.start("g", shared)
					pass()
					must(g.put("a", named))
					before := r.snapshot()
					g.copy(right)
					pass()
					must(g.put("b", silentKey))
					g.stop()

					unrecovered := r.cluster.Load()
					if roster != "older" {
						before = snapshot{}
					}
					r.restoreRoster(before)
					if roster == "never written" {
						r.cluster.Store(unrecovered)
					}
					r.silent.Store(true)
					g = r.start("g", shared+line("sse-s3", "stray")+line("kms", "other"))
					time.Sleep(2 * time.Minute)
					if _, err := g.put("c", named); err != nil {
						t.Errorf("a write with the shared key: %v", err)
					}
					for _, key := range []string{"", "other"} {
						if _, err := g.put("d"+key, key); err != nil && !ashlar.Is(err, ashlar.Unavailable) {
							t.Errorf("a write with the key %q: %v", key, err)
						}
					}

					r.silent.Store(false)
					pass()
					g.wantMismatch("lacks kms " + silentKey)
					g.stop()
					g = r.start("g", right)
					defer g.stop()
					pass()
					if !g.ready() || len(r.unreadable(g)) > 0 {
						t.Errorf("the right keyring cannot open %v, and reports %+v", r.unreadable(g), g.Report())
					}
				})
			})
		}
	}
}

func TestSecretsShowTheKeyOfAStoreWithoutRoster(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		accounts := must(iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "secret"}, nil))
		users := directory.New(r.Meta, accounts, directory.Options{Keys: must(keyring.Parse([]byte(line("sse-s3", "lost"))))})
		must(users.Mint(t.Context(), session.Claims{Sort: session.OfRoot, Parent: "root", Account: accounts.Operator().Canonical, Expires: time.Now().Add(time.Hour).Unix()}))
		g := r.start("g", line("sse-s3", "other"))
		g.wantMismatch("lacks sse-s3 lost")
		must(0, r.Forget(t.Context(), nil, []string{"lost"}))
		pass()
		g.wantSeals("other")
	})
}

func TestAnUnencryptedSecretIsReportedUntilARewrap(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		accounts := must(iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "secret"}, nil))
		users := directory.New(r.Meta, accounts, directory.Options{})
		must(users.Mint(t.Context(), session.Claims{Sort: session.OfRoot, Parent: "root", Account: accounts.Operator().Canonical, Expires: time.Now().Add(time.Hour).Unix()}))
		text := line("sse-s3", "first")
		r.start("g", text)
		pass()
		want := func(when string, unencrypted, sealed int64) {
			report := must(r.Survey(t.Context()))
			if key := report.of(keyring.Key{Kind: keyring.KindS3, Name: "first"}); report.Unencrypted != unencrypted || key.Secrets != sealed {
				t.Errorf("%s: %d secrets are unencrypted, and %d sealed", when, report.Unencrypted, key.Secrets)
			}
		}
		want("at first", 1, 0)
		must(r.Rewrap(t.Context(), Request{Ring: must(keyring.Parse([]byte(text)))}))
		want("after a rewrap", 0, 1)
	})
}

func TestOnlyOneOfTwoNewKeyringsSeals(t *testing.T) {
	for _, besideKeyless := range []bool{false, true} {
		inRig(t, func(t *testing.T, r *rig) {
			var keyless *rigGateway
			if besideKeyless {
				keyless = r.start("g0", "")
				pass()
			}
			a, b := r.start("a", line("sse-s3", "first")), r.start("b", line("sse-s3", "first"))
			pass()
			if besideKeyless && !keyless.ready() {
				t.Fatal("a key that has sealed nothing has stopped a gateway")
			}
			_, errA := a.put("a", "")
			_, errB := b.put("b", "")
			pass()
			if (errA == nil) == (errB == nil) || a.ready() != (errA == nil) || b.ready() != (errB == nil) {
				t.Fatalf("exactly one must serve: %v, %v", errA, errB)
			}
			if besideKeyless {
				keyless.wantMismatch("no keyring-file")
			}
		})
	}
}

func TestWaitingKeyStopsNoGateway(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		old := line("sse-s3", "old")
		full := old + line("sse-s3", "new") + line("kms", "named")
		g1, g2 := r.start("g1", old), r.start("g2", old)
		pass()
		g1.copy(full)
		for range 200 {
			time.Sleep(100 * time.Millisecond)
			for _, name := range []string{"named", "aws/s3/new"} {
				if _, err := g1.put("k", name); err == nil {
					t.Fatalf("g1 has sealed with %s, which g2 lacks", name)
				}
			}
			g1.wantSeals("old")
			g2.wantSeals("old")
		}
		g2.stop()
		pass()
		must(g1.put("k", "named")) // from now on data needs it
		g1.wantSeals("old")
		r.start("g2", old).wantMismatch("lacks kms named,")
	})
}

func TestOlderFileBringsNoReplacedKeyBack(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		old, next := line("sse-s3", "old")+line("kms", "was"), line("sse-s3", "new")+line("kms", "is")
		g := r.start("g", old)
		must(g.put("a", ""))
		must(g.put("b", "was"))
		g.copy(old + next + "default is\n")
		pass()
		must(r.Rewrap(t.Context(), Request{Ring: must(keyring.Parse([]byte(old + next))), KMS: map[string]string{"was": "is"}}))
		g.copy(next)
		pass()
		for _, older := range []string{old + next, next + old + "default was\n"} {
			g.stop()
			g = r.start("g", older)
			pass()
			g.wantSeals("new")
			if g.Selects(store.SSEKMS, "") != "is" {
				t.Errorf("the default is %s again", g.Selects(store.SSEKMS, ""))
			}
		}
		if _, err := r.Rewrap(t.Context(), Request{Ring: must(keyring.Parse([]byte(old)))}); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("re-wrapping with the older file: %v", err)
		}
		g2 := r.start("g2", next)
		must(0, g.store.SetEncryption(t.Context(), "bucket", &store.Encryption{Mode: store.SSEKMS, KeyID: "was"}))
		pass()
		must(r.Survey(t.Context()))
		pass()
		g2.wantSeals("new")
	})
}

func TestMetadataGoesBackBelowRunningGateways(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		old, next := line("sse-s3", "old"), line("sse-s3", "new")
		g, gone := r.start("g", old), r.start("gone", old)
		must(g.put("a", ""))
		pass()
		early := r.snapshot()
		gone.stop()
		must(0, r.Forget(t.Context(), []string{"gone"}, nil))
		g.copy(old + next)
		pass()
		r.restore(early)
		g.wantSeals("new") // although the restored roster waits for a gateway

		must(0, r.Forget(t.Context(), []string{"gone"}, nil))
		must(r.Rewrap(t.Context(), Request{Ring: must(keyring.Parse([]byte(old + next)))}))
		g.copy(next)
		pass()
		var working atomic.Bool
		go g.WhileMatching(t.Context(), func(ctx context.Context) {
			working.Store(true)
			<-ctx.Done()
			working.Store(false)
		})
		r.restore(early)
		g.wantMismatch("lacks sse-s3 old")
		pass()
		if working.Load() {
			t.Error("its background work continues")
		}
		g.copy(old + next)
		pass()
		g.wantSeals("new")
		if !working.Load() {
			t.Error("its background work does not resume")
		}
	})
}

func TestLostKeyIsAbandoned(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		old, lost := line("sse-s3", "old"), line("sse-s3", "lost")
		g := r.start("g", old)
		g.wantSeals("old")
		g.copy(old + lost)
		pass()
		must(g.put("a", ""))
		g.stop()
		g = r.start("g", old)
		g.wantMismatch("lacks sse-s3 lost")
		must(0, r.Forget(t.Context(), nil, []string{"lost"}))
		time.Sleep(time.Minute)
		if u := must(r.Survey(t.Context())).of(keyring.Key{Kind: "sse-s3", Name: "lost"}); !u.Abandoned || u.Versions != 1 {
			t.Errorf("%+v", u)
		}
		pass()
		g.wantSeals("old")

		g.copy(old + lost) // it was found after all
		pass()
		if names := r.unreadable(g); len(names) > 0 {
			t.Error(names)
		}
		must(r.Rewrap(t.Context(), Request{Ring: must(keyring.Parse([]byte(old + lost)))}))
		g.wantSeals("lost")
	})
}

func TestDeletedKeyThatNothingNeeds(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		rest := line("sse-s3", "first") + line("kms", "default")
		r.start("g1", rest+line("kms", "spare")).wantSeals("first")
		g2 := r.start("g2", rest)
		g2.wantMismatch("lacks kms spare")
		must(r.Survey(t.Context()))
		pass()
		g2.wantSeals("first")
	})
}

func TestGatewayWithANewAddressReplacesItsEntry(t *testing.T) {
	at := func(listen string) func(*keyring.Live) { return func(l *keyring.Live) { l.Self.Listen = listen } }
	for _, moved := range []bool{true, false} {
		inRig(t, func(t *testing.T, r *rig) {
			old := line("sse-s3", "old")
			first := r.start("g", old, at(":1"))
			pass()
			second := r.start("g", old, at(":2"))
			pass()
			if !moved { // two gateways share the name
				r.pacer.Idle(time.Hour)
			}
			first.stop()
			second.copy(old + line("sse-s3", "new"))
			pass()
			if moved {
				second.wantSeals("new")
			} else {
				second.wantSeals("old")
				if !strings.Contains(second.Report().Waiting, "gateway g at :1 does not have") {
					t.Errorf("%+v", second.Report())
				}
			}
		})
	}
}

// keyServer seals as Vault does, with the keys of a keyring.
type keyServer struct {
	*keyring.Ring
	offline atomic.Bool
}

func (s *keyServer) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	used, sealed, err := s.Ring.Seal(ctx, mode, name, data, aad)
	return used, append([]byte("vault:v1:"), sealed...), err
}

func (s *keyServer) Open(ctx context.Context, _ store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	if s.offline.Load() {
		return sse.Key{}, errOffline
	}
	return s.Ring.Open(ctx, store.SSES3, name, bytes.TrimPrefix(sealed, []byte("vault:v1:")), aad)
}

// vaultSeals is the store.Keys of a gateway with a key server.
type vaultSeals struct {
	store.Keys
	live *keyring.Live
}

func (v vaultSeals) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	return v.live.SealWithVault(ctx, mode, name, data, aad)
}

func TestGatewayWithAnotherKeyServer(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		inRig(t, func(t *testing.T, r *rig) {
			server := func() *keyServer { return &keyServer{Ring: must(keyring.Parse([]byte(line("sse-s3", "objects"))))} }
			start := func(name string, s *keyServer) *rigGateway {
				g := r.start(name, "", func(l *keyring.Live) { l.Vault, l.Self.Vault = s, true })
				g.store = store.New(g.rows, nil, r.cluster.Load, store.Options{Keys: vaultSeals{s, g.Live}})
				return g
			}
			ours, foreign := server(), server()
			g := start("g", ours)
			must(g.put("a", ""))
			g.stop()
			if !recorded { // as version 4 leaves the roster
				must(keyring.UpdateRoster(t.Context(), r.Meta, func(r *keyring.Roster) error { r.VaultKeys = nil; return nil }))
			}
			r.start("none", "").wantMismatch("no [vault], but the cluster uses vault objects")
			foreign.offline.Store(true)
			other := start("other", foreign)
			if _, err := other.put("b", ""); err == nil || !other.ready() {
				t.Fatalf("a key server that opens nothing must stop only encrypted writes: %v", err)
			}
			foreign.offline.Store(false)
			pass()
			other.wantMismatch("does not have the cluster's vault objects")
			g = start("g", ours)
			must(g.put("b", ""))

			g.stop()
			must(0, r.Forget(t.Context(), nil, []string{"objects"}))
			pass()
			must(other.put("c", ""))
		})
	}
}

func TestRewrapRejectsAnotherKeyServer(t *testing.T) {
	ctx, token := t.Context(), filepath.Join(t.TempDir(), "token")
	must(0, os.WriteFile(token, []byte(transittest.Token), 0o600))
	vault := func() *transit.Vault {
		server := httptest.NewServer(transittest.New("transit", "objects"))
		t.Cleanup(server.Close)
		return must(transit.New(transit.Config{Address: server.URL, TokenFile: token, SSES3Key: "objects"}))
	}
	r, ours := newRig(t), vault()
	g := r.start("g", "", func(l *keyring.Live) { l.Vault, l.Self.Vault = ours, true })
	defer g.stop()
	if _, _, err := g.SealWithVault(ctx, store.SSES3, "", sse.NewKey(), nil); err != nil {
		t.Fatal(err)
	}
	must(0, r.check(ctx, Request{Ring: &keyring.Ring{}, Vault: ours}))
	if err := r.check(ctx, Request{Ring: &keyring.Ring{}, Vault: vault()}); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("another server's key of the same name: %v", err)
	}
}

// A pass counts each row for the key that it had before. No gateway has made the new key its current one.
func TestKeyThatAPassSealsWithIsNeeded(t *testing.T) {
	for kind, kms := range map[string]string{keyring.KindS3: "", keyring.KindKMS: "first"} {
		t.Run(kind, func(t *testing.T) {
			inRig(t, func(t *testing.T, r *rig) {
				old := line("sse-s3", "old") + line("kms", "first")
				g := r.start("g1", old)
				must(g.put("a", kms))
				time.Sleep(2 * time.Minute)
				next := old + line(kind, "new")
				req := Request{Ring: must(keyring.Parse([]byte(next)))}
				if kms != "" {
					req.KMS = map[string]string{kms: "new"}
				}
				for g.copy(next); r.check(t.Context(), req) != nil; {
					time.Sleep(100 * time.Millisecond)
				}
				g.stop()
				w := &wrapper{Request: req, ctx: t.Context()}
				rows := r.newHold(req.targets())
				if report := must(r.survey(t.Context(), rows, w.wrap, nil, nil)); report.Rewrapped == 0 {
					t.Fatalf("nothing was re-wrapped: %+v", report)
				}
				g = r.start("g1", old)
				pass()
				g.wantMismatch("lacks " + kind + " new")
			})
		})
	}
}

// A key that seals secrets must not be called unused, and one that is called unused must seal none.
func TestKeyringSealsSecretsWhileTheKeyServerHasNoKeyForThem(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		file, kms := line("sse-s3", "in-file"), line("kms", "named")
		expect := func(inServer, sealedBy string, unused bool) {
			t.Helper()
			server := &keyServer{Ring: must(keyring.Parse([]byte(inServer)))}
			g := r.start("g", file, func(l *keyring.Live) { l.Vault, l.Self.Vault = server, true })
			defer g.stop()
			time.Sleep(time.Minute)
			if by, _, err := g.SealSecret(t.Context(), sse.NewKey(), nil); by != sealedBy || err != nil && !errors.Is(err, store.ErrNoSuchEncryptionKey) {
				t.Errorf("sealed by %q, want %q: %v", by, sealedBy, err)
			}
			if u := must(r.Survey(t.Context())).of(keyring.Key{Kind: keyring.KindS3, Name: "in-file"}); u.UnusedSince.IsZero() == unused {
				t.Errorf("the usage is %+v", u)
			}
		}
		expect(kms, "in-file", false)
		expect(kms+line("sse-s3", "in-vault"), "in-vault", true)
		must(0, r.Forget(t.Context(), nil, []string{"in-vault"}))
		expect(kms, "", true)
	})
}

// A gateway that returns with the file which the others have dropped must not make them need it again.
func TestKeyringBesideAKeyServerSealsNoSecretUntilAllGatewaysHaveIt(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		file := line("sse-s3", "in-file")
		server := &keyServer{Ring: must(keyring.Parse([]byte(line("kms", "named"))))}
		withServer := func(l *keyring.Live) { l.Vault, l.Self.Vault = server, true }
		without := r.start("a", "", withServer)
		pass()
		g := r.start("b", file, withServer)
		pass()
		if by, _, err := g.SealSecret(t.Context(), sse.NewKey(), nil); !errors.Is(err, store.ErrNoSuchEncryptionKey) {
			t.Errorf("sealed by %q, which a gateway lacks: %v", by, err)
		}
		pass()
		if err := without.Check(t.Context()); err != nil {
			t.Errorf("the gateway without the file: %v", err)
		}
		without.stop()
		r.start("a", file, withServer)
		pass()
		if by, _, err := g.SealSecret(t.Context(), sse.NewKey(), nil); by != "in-file" || err != nil {
			t.Errorf("sealed by %q although all gateways have the file: %v", by, err)
		}
	})
}

// With a key server that has no key for SSE-S3, a rewrap leaves secrets and the data keys of SSE-S3 as they are.
func TestAdviceToRewrapNamesTheKeyThatAKeyServerNeeds(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		file := line("sse-s3", "old")
		g := r.start("g", file)
		must(g.put("a", ""))
		file += line("sse-s3", "new")
		expect := func(condition string, change ...func(*keyring.Live)) {
			t.Helper()
			g.stop()
			g = r.start("g", file, change...)
			time.Sleep(time.Minute)
			var report Report // a command may get it as JSON
			must(0, json.Unmarshal(must(json.Marshal(must(r.Survey(t.Context())))), &report))
			report.Unencrypted = 1
			var text strings.Builder
			must(0, report.Render(&text))
			for _, advice := range []string{"old is an old key: `ashlar keyring rewrap` replaces it", "`ashlar keyring rewrap` encrypts them"} {
				if !strings.Contains(text.String(), advice+condition+".\n") {
					t.Errorf("want %q in:\n%s", advice+condition, &text)
				}
			}
			if strings.Contains(text.String(), "With an sse-s3 key") == report.Vault {
				t.Errorf("want exactly one condition in:\n%s", &text)
			}
		}
		expect("")
		server := &keyServer{Ring: must(keyring.Parse([]byte(line("kms", "named"))))}
		expect(" if [vault] in gateway.toml has an sse-s3-key", func(l *keyring.Live) { l.Vault, l.Self.Vault = server, true })
	})
}
