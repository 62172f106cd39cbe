package alerter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// cluster is a quorum in virtual time, with a status that the test sets. Its hosts h0, h1 … have one disk each.
type cluster struct {
	t       *testing.T
	members []*member

	mu          sync.Mutex
	hosts       int
	leader      int // -1: none
	stored      []byte
	inMap       string
	level       topology.Level
	encrypts    bool
	revision    int64
	codes       []health.Code
	gateways    []health.Gateway
	classes     []health.ClassStatus
	maintenance []string
	smart       *health.DiskSmart
	hangs       time.Duration       // how long an exchange takes
	broken      string              // the host of a destination that fails
	received    map[string][]string // by host
}

type member struct {
	*cluster
	number  int
	noRoute bool
	dir     string
	keyring []byte
	alerter *Alerter // nil while it is stopped
	stop    func()
}

// play starts the members, with an ntfy topic at the host "a".
func play(t *testing.T, members int, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, hosts: 3, level: topology.Level7, received: map[string][]string{}}
		for i := range members {
			c.members = append(c.members, &member{cluster: c, number: i, dir: t.TempDir()})
		}
		for _, m := range c.members {
			m.start()
			defer func() { m.stop() }()
		}
		c.set(alert.Settings{alert.Ntfy: "http://a/topic"})
		c.expect(time.Minute)
		test(c)
	})
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) Level() (level topology.Level) {
	c.locked(func() { level = c.level })
	return level
}

func (c *cluster) Encrypts() (encrypts bool) {
	c.locked(func() { encrypts = c.encrypts })
	return encrypts
}

func (c *cluster) Copy() (settings string) {
	c.locked(func() { settings = c.inMap })
	return settings
}

func (c *cluster) SetCopy(_ context.Context, settings string) error {
	c.locked(func() { c.inMap = settings })
	return nil
}

func (c *cluster) first() *Alerter { return c.members[0].alerter }

func (c *cluster) must(_ alert.Status, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) set(changes alert.Settings) {
	c.must(c.first().Set(c.t.Context(), c.first().quorum, changes, false))
}
func (c *cluster) raise(codes ...health.Code) { c.locked(func() { c.codes = slices.Clone(codes) }) }
func (c *cluster) lead(member int)            { c.locked(func() { c.leader = member }) }

func code(name, subject string) health.Code {
	return health.Code{Code: name, Subject: subject, Summary: "It has happened.", Next: "ashlar remedy"}
}

func (c *cluster) take(host string) (messages []string) {
	synctest.Wait()
	c.locked(func() { messages, c.received[host] = c.received[host], nil })
	return messages
}

// expect passes time. Without texts, no message may arrive. Otherwise exactly one must, with all of them.
func (c *cluster) expect(d time.Duration, texts ...string) {
	c.t.Helper()
	time.Sleep(d)
	got := c.take("a")
	if len(got) != min(1, len(texts)) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got[0], text) }) {
		c.t.Fatalf("want %q, got %d messages:\n%s", texts, len(got), strings.Join(got, "\n"))
	}
}

func (m *member) RoundTrip(req *http.Request) (*http.Response, error) {
	c := m.cluster
	body, _ := io.ReadAll(req.Body)
	c.mu.Lock()
	defer c.mu.Unlock()
	if req.Host == c.broken || m.noRoute {
		return nil, errors.New("no route")
	}
	c.received[req.Host] = append(c.received[req.Host], req.Header.Get("X-Title")+"\n"+string(body))
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func (m *member) name() string { return fmt.Sprint("p", m.number) }

func (m *member) start() {
	a := New(Config{Name: m.name(), Dir: m.dir, Log: slog.New(slog.DiscardHandler), Keyring: m.readKeyring, Transport: m}, m)
	m.locked(func() { m.alerter = a })
	ctx, cancel := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	running.Go(func() { a.Run(ctx) })
	m.stop = func() {
		cancel()
		running.Wait()
		m.locked(func() { m.alerter = nil })
	}
	time.Sleep(time.Millisecond) // so that no two rounds coincide
}

func (m *member) loseFiles() {
	if err := errors.Join(os.RemoveAll(m.dir), os.Mkdir(m.dir, 0o700)); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) Leads() (leads bool) {
	m.locked(func() { leads = m.leader == m.number })
	return leads
}

func (m *member) Load(context.Context) ([]byte, int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader < 0 {
		return nil, 0, errors.New("the engine does not run")
	}
	return m.stored, m.revision, nil
}

func (m *member) Store(_ context.Context, value []byte, revision int64) error {
	m.locked(func() { m.stored, m.revision = value, revision+1 })
	return nil
}

func (m *member) Exchange(_ context.Context, share []byte) (replies [][]byte, silent []string) {
	var hangs time.Duration
	m.locked(func() { hangs = m.hangs })
	time.Sleep(hangs)
	for _, other := range m.members {
		var a *Alerter
		m.locked(func() { a = other.alerter })
		if a == nil {
			silent = append(silent, other.name())
		} else if other != m {
			replies = append(replies, a.Share(share))
		}
	}
	return replies, silent
}

func (m *member) Relay(ctx context.Context, name string, request []byte) error {
	var a *Alerter
	m.locked(func() { a = m.members[name[1]-'0'].alerter })
	if a == nil {
		return errors.New("it has stopped")
	}
	return a.Relay(ctx, request)
}

func (m *member) View(context.Context, time.Duration) View {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader < 0 {
		return View{Status: health.WithoutMap("main", len(m.members))}
	}
	v := m.viewLocked()
	for _, f := range m.alerter.Facts().Failures {
		v.Status.Codes = append(v.Status.Codes, code(health.AlertFailed, f.Destination))
	}
	return v
}

func (c *cluster) viewLocked() View {
	v := View{Map: &topology.Map{}, Status: health.Status{Verdict: health.Degraded, Cluster: "main", Formed: true, Gateways: c.gateways,
		Codes: slices.Clone(c.codes), Reads: health.Survival{Disks: 1}, Hosts: health.Count{Up: c.hosts, Total: c.hosts}}}
	v.Status.Classes = c.classes
	v.Map.Settings.OutAfter = 10 * time.Minute
	if i := slices.Index(c.codes, code(atRisk, "")); i >= 0 { // the status has no such code
		v.Status.Verdict, v.Status.Codes = health.AtRisk, slices.Delete(v.Status.Codes, i, i+1)
	}
	for i := range c.hosts {
		h := health.Host{Name: fmt.Sprint("h", i), State: "up"}
		if slices.Contains(c.codes, code(health.HostDown, h.Name)) || slices.Contains(c.codes, code(health.HostOut, h.Name)) {
			h.State = "down"
		}
		h.Disks = []health.Disk{{Name: h.Name + "/d", ID: ashlar.DiskID{byte(i)}, Heard: true, Smart: c.smart, Drive: health.Drive{Serial: "ZL2A", Slot: "7"}}}
		v.Hosts, v.Map.Hosts = append(v.Hosts, h), append(v.Map.Hosts, topology.Host{Name: h.Name})
		if slices.Contains(c.maintenance, h.Name) {
			v.Map.Hosts[i].Maintenance = time.Now().Add(time.Hour)
		}
	}
	return v
}

// skip passes time with all members stopped, which costs no rounds.
func (c *cluster) skip(d time.Duration) {
	for _, m := range c.members {
		m.stop()
	}
	time.Sleep(d)
	for _, m := range c.members {
		m.start()
	}
}

// observer decides on messages once a minute, without the cost of members and their files.
type observer struct {
	cluster
	policy policy
	ledger ledger
}

func newObserver(t *testing.T) *observer {
	return &observer{cluster: cluster{t: t, hosts: 3}, ledger: newLedger()}
}

// expect raises the codes for some minutes. They must cause one message with the title, or none if that is empty.
func (o *observer) expect(minutes int, title string, codes ...health.Code) {
	o.t.Helper()
	o.codes = codes
	var titles []string
	for range minutes {
		s := newSurvey(o.viewLocked(), o.policy, o.ledger, nil)
		o.ledger.observe(s, time.Minute)
		if n := o.ledger.newsFor(destination{}, s); n != nil {
			titles = append(titles, strings.TrimPrefix(s.message(n, destination{}, "p0").title, "[Ashlar main] "))
			o.ledger.record(destination{}, "p0", n, nil)
		}
	}
	if strings.Join(titles, "\n") != title {
		o.t.Fatalf("got the messages %q, want %q", titles, title)
	}
}
