package alerter

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/alert"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	roundMin, roundMax = time.Second, 10 * time.Second
	// pingInterval passes between two pings, and before the first: a member that keeps crashing must send none.
	pingInterval = time.Minute
	// pingSlack keeps a round that begins a moment early from postponing the ping.
	pingSlack = roundMin / 2
	// retryMax bounds the pause after a failed delivery, which grows with the failure's age.
	retryMax = 15 * time.Minute
)

// Quorum is what an Alerter needs of its member.
type Quorum interface {
	Leads() bool
	// Level is that of the cluster map.
	Level() topology.Level
	// Encrypts reports whether the cluster has stored a key of a gateway's keyring or key server.
	Encrypts() bool
	// View may return a status that is up to ageMax old.
	View(ctx context.Context, ageMax time.Duration) View
	// Load returns the member's replica of the stored value, or nil. Store replaces the value of that revision.
	Load(ctx context.Context) (value []byte, revision int64, err error)
	Store(ctx context.Context, value []byte, revision int64) error
	Copies
	Peers
}

// Copies keeps the settings in topology.Map.Alerts, so that they outlive the directories of all members.
type Copies interface {
	Copy() string
	// SetCopy does nothing unless the member leads.
	SetCopy(ctx context.Context, settings string) error
}

// Peers are the other members.
type Peers interface {
	// Relay calls Alerter.Relay on one of them.
	Relay(ctx context.Context, member string, request []byte) error
	// Exchange calls Share on the other members, and names those that do not respond.
	Exchange(ctx context.Context, share []byte) (replies [][]byte, silent []string)
}

// Config describes the member.
type Config struct {
	Name, Dir string
	Log       *slog.Logger
	// Keyring reads the server's keyring, unless it is nil.
	Keyring func() ([]byte, error)
	// Transport replaces the network for webhooks and pings, unless it is nil.
	Transport http.RoundTripper
}

// Alerter is one member's part. Its methods may be called concurrently.
type Alerter struct {
	cfg    Config
	quorum Quorum
	sealer *sealer
	// mailSessions has an element for each connection to the mail server. It is never closed.
	mailSessions chan struct{}
	// mailTimeouts counts the sessions that got no response in time.
	mailTimeouts atomic.Int64

	changing               sync.Mutex // held while the policy is read from the quorum or written there
	policyFile, ledgerFile file
	// lockedAt is since when the member cannot open lockedRevision of the policy. Both need changing to be held.
	lockedAt       time.Time
	lockedRevision int64

	mu struct {
		sync.Mutex
		policy policy
		ledger ledger
		// endangered says why no copy of the settings opens, now or after a restart. Its Why is empty otherwise.
		endangered failure
		// unerased says why the member's files still have unencrypted secrets. It is zero if nothing has failed.
		unerased       failure
		othersUnerased []failure
		// sender is the result of the last election, and delivering is set while messages are in flight.
		sender, delivering bool
		// others were ready at the last election.
		others []string
		// retries are by the id of their destination.
		retries map[string]retry
	}
}

type retry struct {
	failures  int
	notBefore time.Time
}

// New reads the member's files.
func New(cfg Config, quorum Quorum) *Alerter {
	a := &Alerter{cfg: cfg, quorum: quorum, sealer: newSealer(), mailSessions: make(chan struct{}, mailSessionsMax)}
	a.mu.ledger, a.mu.retries = newLedger(), map[string]retry{}
	a.sealer.follow(cfg.Keyring, cfg.Log)
	a.policyFile.load(filepath.Join(cfg.Dir, "alerts.json"), a.sealer, a.mu.policy)
	a.openPolicy()
	a.ledgerFile.load(filepath.Join(cfg.Dir, "alerts-sent.json"), a.sealer, a.mu.ledger)
	a.ledgerFile.open(&a.mu.ledger)
	if !a.mu.ledger.valid() {
		a.mu.ledger = newLedger()
	}
	a.savePolicy() // a container has its previous key for one start only
	return a
}

func (p policy) interval() time.Duration { return min(max(p.Settings.Delay()/30, roundMin), roundMax) }

// Run returns when ctx has ended.
func (a *Alerter) Run(ctx context.Context) {
	last, lastPing := time.Now(), time.Now()
	for ashlar.Sleep(ctx, ashlar.PollPause(ctx, a.policy().interval())) == nil {
		a.reload(ctx)
		elapsed := min(time.Since(last), a.policy().Settings.Delay()/10) // one look must not end a delay
		last = time.Now()
		ping := last.Sub(lastPing) >= pingInterval-pingSlack
		if ping {
			lastPing = last
		}
		a.round(ctx, elapsed, ping)
		a.saveLedger()
	}
}

func (a *Alerter) round(ctx context.Context, elapsed time.Duration, ping bool) {
	if a.policy().empty() {
		if a.quorum.Leads() && a.Seals() { // the secrets of earlier alerts may be left
			replies, _ := a.exchange(ctx)
			a.hearErasures(replies)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		clear(a.mu.ledger.Watched)
		clear(a.mu.ledger.Reports)
		a.mu.ledger.Gateways, a.mu.ledger.Muted = nil, nil
		return
	}
	sender, silent := a.elect(ctx)
	if !sender {
		return
	}
	s := a.observe(ctx, elapsed, silent)
	if ctx.Err() != nil { // the others only seem silent
		return
	}
	if due := a.due(s, ping); len(due) > 0 {
		a.deliver(ctx, due)
		a.mu.Lock()
		a.mu.delivering = false
		a.mu.Unlock()
		a.quorum.Exchange(context.WithoutCancel(ctx), a.ownShare())
	}
	if s.complete() && len(a.policy().Mutes) > 0 {
		a.endMutes(ctx)
	}
}

// share is what members tell each other.
type share struct {
	Member string `json:"member"`
	// Ready: it has a policy. Leads: it is the placement leader.
	Ready      bool    `json:"ready"`
	Leads      bool    `json:"leads"`
	Sender     bool    `json:"sender"`
	Delivering bool    `json:"delivering"`
	Ledger     ledger  `json:"ledger"`
	Unerased   failure `json:"unerased,omitzero"`
	// Key is what the member derives from its keyring. Unless KeyInFile is set, it has that only in memory.
	Key       []byte `json:"key,omitempty"`
	KeyInFile bool   `json:"key_in_file,omitempty"`
}

func (a *Alerter) ownShare() []byte {
	leads := a.quorum.Leads()
	key, inFile := a.sealer.offer()
	a.mu.Lock()
	defer a.mu.Unlock()
	return encode(share{a.cfg.Name, !a.mu.policy.empty(), leads, a.mu.sender, a.mu.delivering, a.mu.ledger, a.mu.unerased, key, inFile})
}

// exchange also takes in the keys of the other members.
func (a *Alerter) exchange(ctx context.Context) (replies [][]byte, silent []string) {
	replies, silent = a.quorum.Exchange(ctx, a.ownShare())
	a.sealer.hearAll(replies, silent)
	return replies, silent
}

// Share takes in another member's share, and returns this member's.
func (a *Alerter) Share(theirs []byte) []byte {
	a.sealer.follow(a.cfg.Keyring, a.cfg.Log) // a command may need a file that was just created
	a.sealer.hear(theirs)
	a.adopt(theirs)
	a.saveLedger()
	return a.ownShare()
}

// adopt keeps the other member's ledger if that is newer.
func (a *Alerter) adopt(text []byte) (other share) {
	if json.Unmarshal(text, &other) != nil || !other.Ready || !other.Ledger.valid() {
		return share{}
	}
	leads := a.quorum.Leads()
	a.mu.Lock()
	defer a.mu.Unlock()
	own, theirs := a.mu.ledger.Messages, other.Ledger.Messages
	if theirs > own || theirs == own && other.Sender && !a.mu.sender && !leads {
		a.mu.ledger = other.Ledger
	}
	return other
}

// elect reports whether this member sends in this round.
func (a *Alerter) elect(ctx context.Context) (sender bool, silent []string) {
	replies, silent := a.exchange(ctx)
	a.hearErasures(replies)
	leads, sender := a.quorum.Leads(), true
	var others []string
	for _, reply := range replies {
		other := a.adopt(reply)
		if !other.Ready {
			continue
		}
		others = append(others, other.Member)
		precedes := other.Leads && !leads || other.Leads == leads && other.Member < a.cfg.Name
		if precedes || other.Delivering {
			sender = false
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.sender, a.mu.others = sender, others
	return sender, silent
}

// observe looks at the cluster. Commands pass no elapsed time, and get a new status.
func (a *Alerter) observe(ctx context.Context, elapsed time.Duration, silent []string) *survey {
	v := a.quorum.View(ctx, min(elapsed, roundMax))
	a.mu.Lock()
	defer a.mu.Unlock()
	l, all := &a.mu.ledger, destinations(a.mu.policy.Settings)
	maps.DeleteFunc(l.Reports, func(id string, _ report) bool {
		return !slices.ContainsFunc(all, func(d destination) bool { return d.id == id })
	})
	l.Gateways = v.expectedGateways(l.Gateways)
	s := newSurvey(v, a.mu.policy, *l, silent)
	l.observe(s, elapsed)
	return s
}

// delivery is a message on its way. Its news are nil for a test or a ping.
type delivery struct {
	to      destination
	message message
	news    *news
	err     error
}

func (a *Alerter) due(s *survey, ping bool) (due []delivery) {
	a.mu.Lock()
	defer a.mu.Unlock()
	working, failing := 0, 0
	for _, d := range destinations(a.mu.policy.Settings) {
		if d.kind == alert.Ping { // it comes last, and stops when a failure could go unreported
			if ping && s.complete() && (working > 0 || failing == 0) {
				due = append(due, delivery{to: d})
			}
			continue
		}
		if a.mu.ledger.Reports[d.id].fails() {
			failing++
		} else {
			working++
		}
		if n := a.mu.ledger.newsFor(d, s); n != nil && !s.now.Before(a.mu.retries[d.id].notBefore) {
			due = append(due, delivery{to: d, message: s.message(n, d, a.cfg.Name), news: n})
		}
	}
	a.mu.delivering = len(due) > 0
	return due
}

// deliver sends in parallel, so that one destination cannot hold up another. It sets the errors.
func (a *Alerter) deliver(ctx context.Context, all []delivery) {
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			d := &all[i]
			d.err = a.send(ctx, d.to, d.message)
			if d.err != nil && d.news != nil && a.relay(ctx, *d) {
				d.err = nil
			}
			if d.err == nil || ctx.Err() == nil {
				a.record(*d)
				a.saveLedger()
			}
		})
	}
	wg.Wait()
}

func (a *Alerter) record(d delivery) {
	a.mu.Lock()
	defer a.mu.Unlock()
	failed := a.mu.ledger.Reports[d.to.id].fails()
	a.mu.ledger.record(d.to, a.cfg.Name, d.news, d.err)
	if d.err == nil {
		delete(a.mu.retries, d.to.id)
		if d.news != nil {
			a.cfg.Log.Info("an alert was sent", "destination", d.to.name, "title", d.message.title)
		}
		return
	}
	age := time.Since(a.mu.ledger.Reports[d.to.id].Failure.Since).Abs()
	a.mu.retries[d.to.id] = retry{a.mu.retries[d.to.id].failures + 1, time.Now().Add(min(age, retryMax))}
	if !failed {
		a.cfg.Log.Warn("an alert was not delivered, and is tried again", "destination", d.to.name, "error", d.err)
	}
}

func (a *Alerter) saveLedger() {
	a.ledgerFile.save(a.cfg.Log, func() []byte {
		a.mu.Lock()
		defer a.mu.Unlock()
		return encode(a.mu.ledger.durable())
	})
}

// Facts returns what the health status shows. It accepts a nil Alerter.
func (a *Alerter) Facts() (facts health.Alerts) {
	if a == nil {
		return facts
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(a.mu.ledger.Reports)) {
		if r := a.mu.ledger.Reports[id]; r.fails() {
			facts.Failures = append(facts.Failures, health.AlertFailure(r.Failure))
		}
	}
	for _, f := range a.storageFailuresLocked() {
		facts.Failures = append(facts.Failures, health.AlertFailure(f))
	}
	facts.Muted = a.mu.ledger.Muted
	return facts
}

// storageFailuresLocked returns the failures that belong to no destination.
func (a *Alerter) storageFailuresLocked() []failure {
	all := append([]failure{a.mu.endangered, a.mu.unerased}, a.mu.othersUnerased...)
	return slices.DeleteFunc(all, func(f failure) bool { return f.Why == "" })
}

// Status returns the destinations, problems and mutes.
func (a *Alerter) Status(ctx context.Context) alert.Status {
	a.reload(ctx)
	s := a.observe(ctx, 0, nil)
	a.mu.Lock()
	defer a.mu.Unlock()
	st := alert.Status{Member: a.cfg.Name, Settings: alert.Settings{}, Destinations: []alert.Destination{}, Problems: []alert.Problem{}, Mutes: []alert.Mute{}}
	for _, key := range []string{alert.MailTo, alert.MailFrom, alert.MailServer, alert.MailTLS, alert.MailUser, alert.Delay} {
		if value := a.mu.policy.Settings[key]; value != "" {
			st.Settings[key] = value
		}
	}
	for _, d := range destinations(a.mu.policy.Settings) {
		r := a.mu.ledger.Reports[d.id]
		st.Destinations = append(st.Destinations, alert.Destination{Name: d.name, LastMessage: r.Sent, Error: r.Failure.Why})
	}
	for _, f := range a.storageFailuresLocked() {
		st.Failures = append(st.Failures, alert.Failure{Subject: f.Destination, Error: f.Why, Next: f.Next})
	}
	for _, p := range s.problems {
		if !p.quiet && p.Code != health.AlertFailed { // the destinations and failures show that
			st.Problems = append(st.Problems, p.Problem)
		}
	}
	for _, m := range a.mu.policy.Mutes {
		if !m.expired(s.now) {
			st.Mutes = append(st.Mutes, m.Mute)
		}
	}
	return st
}

// Test sends a message to every destination.
func (a *Alerter) Test(ctx context.Context) (alert.Status, error) {
	st := a.Status(ctx)
	message := a.observe(ctx, 0, nil).testMessage(a.cfg.Name)
	var all []delivery
	for _, d := range destinations(a.policy().Settings) {
		all = append(all, delivery{to: d, message: message})
	}
	if len(all) == 0 {
		return st, invalid("alerts have no destination: see `ashlar alert set --help`")
	}
	a.deliver(ctx, all)
	st.Destinations = make([]alert.Destination, len(all))
	for i, d := range all {
		st.Destinations[i].Name = d.to.name
		if d.err != nil {
			st.Destinations[i].Error = d.err.Error()
		}
	}
	return st, nil
}
