package rewrap

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/keyring"
)

// TestKeyringsAndMetadataOfAnyAge mixes rotations with older and foreign files, restarts, outages
// and restores. The model knows only the operator's files and the objects, not the roster.
func TestKeyringsAndMetadataOfAnyAge(t *testing.T) {
	seeds := racetest.Scaled[uint64](40, 4)
	if testing.Short() || integrationtest.Reduced(t) {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newKeyModel(t, seed)
				for range 30 {
					m.step()
					m.write() // before the gateways have noticed the step
					pass()
					m.check()
				}
				m.repair()
			})
		})
	}
}

type keyModel struct {
	*rig
	random    *rand.Rand
	gateways  [3]*rigGateway // nil while stopped
	lines     []string       // every key that there ever was
	files     []string       // every state of the operator's file
	foreign   []string
	snapshots []snapshot
	kms       []string
	abandoned map[string]bool
	newest    string // the latest sse-s3 key that all ready gateways have sealed with
}

func newKeyModel(t *testing.T, seed uint64) *keyModel {
	m := &keyModel{rig: newRig(t), random: rand.New(rand.NewPCG(seed, 0)), kms: []string{"kms"}, abandoned: map[string]bool{},
		lines:   []string{line("sse-s3", "s00"), line("kms", "kms")},
		foreign: []string{"", line("sse-s3", "s00") + line("kms", "kms"), line("sse-s3", "other")}}
	m.files = []string{strings.Join(m.lines, "")}
	m.restart(0, m.file())
	pass()
	must(m.gateways[0].put("kept", "kms")) // no foreign keyring opens this, whatever is restored
	m.snapshots = []snapshot{m.snapshot()}
	return m
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func (m *keyModel) file() string { return m.files[len(m.files)-1] }

func (m *keyModel) running() []*rigGateway {
	return slices.DeleteFunc(slices.Clone(m.gateways[:]), func(g *rigGateway) bool { return g == nil })
}

func (m *keyModel) restart(i int, text string) {
	if m.gateways[i] != nil {
		m.gateways[i].stop()
	}
	m.gateways[i] = m.start(fmt.Sprint("g", i), text)
}

func (m *keyModel) restartAll(text string) {
	for i := range m.gateways {
		m.restart(i, text)
	}
}

func (m *keyModel) step() {
	r, ctx := m.random, m.t.Context()
	i, older := r.IntN(len(m.gateways)), pick(r, m.files)
	some := pick(r, []string{m.file(), older, older, pick(r, m.foreign)})
	switch step := r.IntN(14); step {
	case 0, 1:
		kind, name := "sse-s3", fmt.Sprintf("s%02d", len(m.lines))
		if r.IntN(3) == 0 {
			kind, name = "kms", fmt.Sprintf("k%02d", len(m.lines))
			m.kms = append(m.kms, name)
		}
		m.t.Log("add", name)
		m.lines = append(m.lines, line(kind, name))
		m.files = append(m.files, m.file()+m.lines[len(m.lines)-1])
		for _, g := range m.running() {
			if g.path != "" && (step == 0 || r.IntN(2) == 0) {
				g.copy(m.file())
			}
		}
	case 2, 3:
		m.t.Log("all restart with the newest file")
		m.restartAll(m.file())
	case 4:
		m.t.Log("all restart with an older file")
		m.restartAll(older)
	case 5, 6:
		m.t.Log("restart", i)
		m.offline.Store(step == 5)
		m.restart(i, some)
		if step == 5 && m.gateways[i].ready() {
			m.t.Fatal("a gateway is ready before it has read the metadata")
		}
		m.offline.Store(false)
	case 7:
		if g := m.gateways[i]; g != nil && g.path != "" {
			m.t.Log("replace the file of", i)
			g.copy(some)
		}
	case 8:
		if g := m.gateways[i]; g != nil {
			m.t.Log("stop", i)
			g.stop()
			m.gateways[i] = nil
		}
	case 9, 10:
		m.rewrapAndRemove(pick(r, []string{m.file(), m.file(), older}))
	case 11:
		m.snapshots = append(m.snapshots, m.snapshot())
	case 12:
		m.newest = ""
		if r.IntN(2) == 0 {
			m.t.Log("restore the metadata")
			m.restore(pick(r, m.snapshots))
		} else {
			m.t.Log("restore the roster, or lose it")
			m.restoreRoster(pick(r, append(m.snapshots, snapshot{})))
		}
	case 13:
		if name := strings.Fields(pick(r, m.lines))[1]; name != "kms" && m.Forget(ctx, nil, []string{name}) == nil {
			m.t.Log("abandon", name)
			m.abandoned[name], m.newest = true, ""
		}
	}
}

// rewrapAndRemove drops the old sse-s3 keys that are called unused from the operator's file.
func (m *keyModel) rewrapAndRemove(text string) {
	report, err := m.Rewrap(m.t.Context(), Request{Ring: must(keyring.Parse([]byte(text)))})
	m.t.Log("rewrap:", err)
	if err != nil {
		return
	}
	rest := m.file()
	for _, u := range report.Keys {
		if u.Kind == keyring.KindS3 && !u.UnusedSince.IsZero() && !u.Newest {
			if u.hasData() {
				m.t.Fatalf("%+v is called unused", u)
			}
			for _, l := range m.lines {
				if strings.HasPrefix(l, "sse-s3 "+u.Name+" ") && strings.Count(rest, "sse-s3 ") > 1 {
					m.t.Log("remove", u.Name)
					rest = strings.Replace(rest, l, "", 1)
				}
			}
		}
	}
	m.files = append(m.files, rest)
	for _, g := range m.running() {
		if g.path != "" {
			g.copy(rest)
		}
	}
}

// write ignores errors: check finds whatever was stored and should not be.
func (m *keyModel) write() {
	for _, g := range m.running() {
		_, _ = g.put(fmt.Sprint(m.random.IntN(20)), pick(m.random, []string{"", pick(m.random, m.kms)}))
	}
}

func (m *keyModel) check() {
	for _, g := range m.running() {
		if !g.ready() {
			before := g.rows.commits.Load()
			_, err := g.put("rejected", "")
			pass()
			if !g.ready() && (!errors.Is(err, keyring.ErrMismatch) || g.rows.commits.Load() != before || g.Report().KeyringMismatch == "") {
				m.t.Fatalf("%s is not ready, but writes or does not say why: %v, %+v", g.Self.Name, err, g.Report())
			}
		}
	}
	for _, g := range m.running() {
		if !g.ready() {
			continue
		}
		names := m.unreadable(g)
		maps.DeleteFunc(names, func(name string, _ bool) bool { return m.abandoned[name] })
		if len(names) > 0 {
			m.t.Fatalf("%s is ready with %s, but cannot open %v", g.Self.Name, g.Report().KeyNames, names)
		}
	}
	newest := m.newest
	for _, g := range m.running() {
		if name, err := g.put("settled", ""); err == nil && name < m.newest {
			m.t.Fatalf("%s seals with %s again, after %s", g.Self.Name, name, m.newest)
		} else if err == nil {
			newest = max(newest, name)
		}
	}
	m.newest = newest
}

// repair gives all gateways the operator's copy of all keys.
func (m *keyModel) repair() {
	all := strings.Join(m.lines, "")
	for i, g := range m.gateways {
		if g == nil || g.path == "" {
			m.restart(i, all)
		} else {
			g.copy(all)
		}
	}
	pass()
	for _, g := range m.gateways {
		if _, err := g.put("last", ""); err != nil || len(m.unreadable(g)) > 0 || g.Report().Problem != "" {
			m.t.Errorf("%s has all keys: %v; it cannot open %v, and reports %+v", g.Self.Name, err, m.unreadable(g), g.Report())
		}
	}
}
