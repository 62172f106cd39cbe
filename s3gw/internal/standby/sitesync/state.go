package sitesync

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// Config is what a Service is made of.
type Config struct {
	Store     *store.Store
	Directory *directory.Directory
	// Peers are the declared replication targets by name. One of them leads to the other site.
	Peers map[string]Peer
	// RecordFormats is that of store.Options.
	RecordFormats func(context.Context, topology.StoredFormats) error
	// WithKeys, if set, runs a task for as long as the gateway has the cluster's keys.
	WithKeys func(context.Context, func(context.Context))
	// Health, if set, returns the status of this cluster.
	Health func(context.Context) (health.Status, error)
	// Offers, if set, returns what this gateway's configuration has now. It must not block.
	Offers func() Offers
	// CheckKeys, if set, tries the keys of the key server.
	CheckKeys func(context.Context) error
	// Gateway names this gateway in audit records.
	Gateway string
}

// Service is a gateway's part in a pair of sites. It is safe for concurrent use.
type Service struct {
	cfg        Config
	rows       *job.Runner
	objects    *sitestore.Mirror
	identities *directory.Mirror
	*shared
}

// shared is what all views of a Service have in common.
type shared struct {
	log    *slog.Logger
	gates  writegate.Keeper
	routes sync.Map // the name of a target to its *route

	siteSecrets sync.Map // an iam.KeyConfig to a function that derives its site secret once

	// expected is when a site last took this cluster, which is in no pair, for its other site.
	expected atomic.Pointer[time.Time]
	// decoded is the last state that this gateway has parsed or stored.
	decoded atomic.Pointer[decodedState]
	// seen is the state as this gateway last read it.
	seen atomic.Pointer[state]
	mu   struct {
		sync.Mutex
		// role ends when seen becomes or ceases to be a standby's.
		role    context.Context
		endRole context.CancelFunc
	}
}

// New returns a Service, which needs Run.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, rows: cfg.Store.Jobs(), objects: store.NewMirror(cfg.Store, accessSettings), identities: directory.NewMirror(cfg.Directory)}
	s.shared = &shared{}
	s.log, s.gates.Get, s.gates.Map = s.rows.Log, s.rows.Get, s.rows.Map
	s.mu.role, s.mu.endRole = context.WithCancel(context.Background())
	return s
}

// ForRequest returns a view of s whose changes of objects name the origin, and whose first change of a
// bucket or identity is committed with the record of change. Either may be nil.
func (s *Service) ForRequest(change *audit.Change, origin *metadb.Origin) *Service {
	return s.over(s.cfg.Store.With(store.CallOptions{Audit: change, Origin: origin}), s.cfg.Directory.Audited(change))
}

// forRemoval returns a view of s whose transactions a full cluster accepts.
func (s *Service) forRemoval() *Service {
	view := s.over(s.cfg.Store.With(store.CallOptions{Removal: true}), s.cfg.Directory.ForRemoval())
	view.rows = s.rows.View(meta.Options{Removal: true}, nil)
	return view
}

// over returns a view of s that uses these views of its store and its directory.
func (s *Service) over(objects *store.Store, identities *directory.Directory) *Service {
	view := *s
	view.cfg.Store, view.objects = objects, store.NewMirror(objects, accessSettings)
	view.cfg.Directory, view.identities = identities, directory.NewMirror(identities)
	return &view
}

const (
	primary, standby, none = replication.RolePrimary, replication.RoleStandby, replication.RoleNone

	// atOnce bounds the rows, versions or requests that one loop works on at the same time.
	atOnce = 16
	// pageRows is the size of a batch, and of a page of a scan.
	pageRows = 256
)

// How a standby's role is ending.
const (
	handed  = "handed"
	forced  = "forced"
	leaving = "leaving"
)

// term is the time in which one site is the primary.
type term struct {
	// Number is at least the time of the promotion in milliseconds, so that the later of two wins.
	Number  int64
	Primary string
}

func (t term) after(other term) bool {
	return t.Number > other.Number || t.Number == other.Number && t.Primary > other.Primary
}

func (t term) next(primary string, now time.Time) term {
	return term{max(t.Number+1, now.UnixMilli()), primary}
}

// token tells whether a site has gone back in time.
type token struct {
	Number int64
	ID     string
	// Previous is the id before, at a primary whose standby has not confirmed this one.
	Previous string `json:",omitempty"`
}

func newID() string { return rand.Text()[:16] }

// agrees reports whether neither site has lost what it sent or received.
func (t token) agrees(other token) bool {
	return t.ID == other.ID || t.Previous == other.ID || other.Previous == t.ID
}

func (t token) older(other token) bool { return !t.agrees(other) && t.Number < other.Number }

// incarnation changes when the metadata are restored or recovered.
type incarnation struct {
	Cluster    ashlar.ClusterID
	Restore    ashlar.ID
	Generation uint64
	Epoch      ashlar.Epoch
	// Unfinished says that the recovery has yet to reconcile the shards, and may add rows.
	Unfinished bool `json:",omitempty"`
}

func incarnationOf(m *topology.Map) incarnation {
	return incarnation{m.Cluster, m.Restore.Run, m.Generation, m.Epoch, !m.Restore.Unfinished.ID.IsZero()}
}

// follows reports whether i is a later incarnation than was. It is false for the map of a gateway that is behind.
func (i incarnation) follows(was incarnation) bool {
	return i.Cluster != was.Cluster || i.Generation > was.Generation || i.Restore != was.Restore && i.Epoch >= was.Epoch
}

// finishes reports whether a recovery has added its last rows since.
func (i incarnation) finishes(was incarnation) bool {
	return was.Unfinished && !i.Unfinished && i.Epoch > was.Epoch
}

// standing is the part of the state that the other site is told.
type standing struct {
	// Pair and Site are random ids. Role is empty in a cluster that was never paired.
	Pair, Site, Role string
	Term             term
	Token            token
	// Ending says that a standby is about to open its gates.
	Ending string `json:",omitempty"`
	// Returning says that the site may have what the primary lacks.
	Returning bool `json:",omitempty"`
	// Partial says that the site has not been complete since it was rebased.
	Partial bool `json:",omitempty"`
	// Unavailable says that a standby's cluster cannot read all that it has stored.
	Unavailable bool `json:",omitempty"`
	// Damaged says that a verification has found a standby without something that it had received.
	Damaged bool `json:",omitempty"`
	// OnlyDamaged says that a primary is Partial for no other reason, so it has received every change.
	OnlyDamaged bool `json:",omitempty"`
	// Complete is the time up to which the standby has every change. Horizon is the latest that this
	// site has known: it goes back only with the site's own rows.
	Complete, Horizon time.Time `json:",omitzero"`
	// PeerCluster is the id of the other site's cluster.
	PeerCluster ashlar.ClusterID
}

// stateFormat is that of the state row. Format 1 has the same fields.
const stateFormat = 2

// state is the row that says what a cluster is to its pair.
type state struct {
	Format int
	standing
	readiness
	// Peer names the target that leads to the other site.
	Peer        string
	KeepDeleted time.Duration
	protection
	Incarnation incarnation
	// Merging is the returning site's last attempt to merge, until that ends or this site goes back in time.
	Merging string    `json:",omitempty"`
	Since   time.Time // when the standby was added

	// Step is that of the gates. Shards is how many of them there may be.
	Step   uint64
	Shards int

	// Joining says that a new standby has yet to be found empty with its gates closed.
	Joining bool `json:",omitempty"`
	// MayHave says what a joining cluster may contain and still count as empty.
	MayHave string `json:",omitempty"`
	// Outdated says that a standby's identities and settings may be far behind, so it serves no user.
	Outdated bool `json:",omitempty"`
	// ApplyDelayed is the operator's consent to the deletions that are not due when the standby is promoted.
	ApplyDelayed bool `json:",omitempty"`
	// KeepAsked is when a command last asked to keep those versions instead.
	KeepAsked time.Time `json:",omitzero"`
	// PromotedWith is what a primary's promotion has done with them, or empty if it delayed none.
	PromotedWith string `json:",omitempty"`
	// YieldUntil is when a primary that has paused for a switch-over gives that up.
	YieldUntil time.Time `json:",omitzero"`
	// PausedAt is when the last such pause began.
	PausedAt time.Time `json:",omitzero"`
	// Rebase is the number of the token with which the standby was last rebased. A scan that needs no rebase raises
	// it too. Scan is the position of the primary's scan, or nil when that has ended.
	Rebase int64
	Scan   []byte
	// Backlog is what the primary has yet to send.
	Backlog backlogReport `json:",omitzero"`

	// The remaining exported fields are shown to operators.
	Forced                       bool      `json:",omitempty"`
	MissingSince, Contact        time.Time `json:",omitzero"`
	PeerRole                     string
	PeerReturning, Conflicts     bool
	PeerUnavailable, PeerDamaged bool `json:",omitempty"`
	ContactProblem, SendProblem  string

	version uint64 // of the row; 0 if there is none
	// action is the audit record that an update commits with the row.
	action string
	// detail is part of that record.
	detail string
}

func (st *state) paired() bool { return st.Role == primary || st.Role == standby }

func (st *state) mode() writegate.Mode {
	switch {
	case st.Role == standby:
		return writegate.Closed
	case st.Role != primary:
		return writegate.Free
	case !st.YieldUntil.IsZero():
		return writegate.Paused
	}
	return writegate.Open
}

// step makes the gates outdated. Steps follow the clock, so that a restore repeats no session.
func (st *state) step(now time.Time) { st.Step = max(st.Step+1, uint64(now.UnixNano())) }

// stepDown makes the site a standby that has yet to give the primary what it has.
func (st *state) stepDown() {
	if st.Role == primary {
		st.action = "StepDown"
	}
	st.Role, st.Ending, st.YieldUntil, st.Returning, st.Outdated = standby, "", time.Time{}, true, true
	st.Forced, st.MissingSince, st.SendProblem = false, time.Time{}, ""
}

// noteIncarnation reacts to a restore or recovery, and to the rows that a recovery has added afterwards.
func (st *state) noteIncarnation(i incarnation, now time.Time) {
	switch {
	case i.follows(st.Incarnation):
		st.forgetToken(now)
	case !i.finishes(st.Incarnation), st.Ending != "": // the new primary notes it
		return
	case st.Role == primary: // it has lost nothing more, but the log does not name an added bucket
		st.Rebase, st.Scan, st.Complete = max(st.Rebase+1, now.UnixMilli()), firstPosition, time.Time{}
	case !st.Returning: // a returning site has waited for this, and is rebased after its merge
		st.forgetToken(now)
	}
	st.Incarnation = i
}

// forgetToken makes the site the older one.
func (st *state) forgetToken(now time.Time) {
	st.Token, st.Horizon, st.Merging = token{ID: newID()}, time.Time{}, ""
	st.step(now)
	if st.Role == standby {
		st.Complete, st.Partial, st.Outdated = time.Time{}, true, true
	}
}

// rebase makes a primary compare both sites and send what differs. The standby will accept the new token.
func (st *state) rebase(other standing, now time.Time) {
	st.Token = token{Number: max(st.Token.Number+1, other.Token.Number+1, now.UnixMilli()), ID: newID(), Previous: other.Token.ID}
	st.Rebase, st.Scan, st.Complete = st.Token.Number, firstPosition, other.Complete
}

// reach notes that the standby is complete up to a time.
func (st *state) reach(complete time.Time) {
	if complete.IsZero() {
		return
	}
	st.Partial, st.Forced, st.MissingSince = false, false, time.Time{}
	st.Complete, st.Horizon = later(st.Complete, complete), later(st.Horizon, complete)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

var stateKey = writegate.Key(writegate.SortState)

func (s *Service) now() time.Time { return s.rows.Now().UTC().Round(0) }

// read returns the state row as it is stored.
func (s *Service) read(ctx context.Context) (*state, error) {
	r, err := s.rows.Get(ctx, 0, stateKey)
	if err != nil {
		return nil, err
	}
	st := &state{Format: stateFormat}
	if r != nil {
		if *st, err = s.decode(r.Value); err != nil {
			return nil, err
		}
		st.version = r.Version
	}
	s.see(st)
	return st, nil
}

// decodedState is a value of the state row with its meaning.
type decodedState struct {
	value []byte
	state state
}

// decode parses only a value that has changed, because every request of the other site reads the row.
// So states share their slices and maps, and must replace them instead of modifying them.
func (s *Service) decode(value []byte) (state, error) {
	if last := s.decoded.Load(); last != nil && bytes.Equal(last.value, value) {
		return last.state, nil
	}
	d := &decodedState{value: bytes.Clone(value)}
	if err := json.Unmarshal(value, &d.state); err != nil || d.state.Format < 1 || d.state.Format > stateFormat {
		return state{}, ashlar.E("site: state", "", ashlar.Invalid, errors.New("the row is damaged, or was written by a newer program"))
	}
	s.decoded.Store(d)
	return d.state, nil
}

// current returns the state, after it has noted a restore or recovery of the metadata.
func (s *Service) current(ctx context.Context) (*state, error) {
	return s.update(ctx, func(*state) error { return nil })
}

// update changes the state by compare-and-set, and returns the result. fn may run again. If the
// gates must change, they have when it returns nil.
func (s *Service) update(ctx context.Context, fn func(*state) error) (*state, error) {
	for n := 0; ; n++ {
		before := s.rows.Map()
		was, err := s.read(ctx)
		if err != nil {
			return nil, err
		}
		m := s.rows.Map()
		if !m.Formed() {
			return nil, ashlar.E("site", "", ashlar.Unavailable, errors.New("the cluster is not formed"))
		}
		if before == nil || before.Generation != m.Generation {
			continue // the row's version may be from before a recovery
		}
		st := new(*was)
		if st.paired() {
			st.noteIncarnation(incarnationOf(m), s.now())
		}
		if err := fn(st); err != nil {
			return nil, err
		}
		if st.Role != "" && (st.mode() != was.mode() || st.Term != was.Term || len(m.Shards) > st.Shards) {
			st.step(s.now())
			st.Shards = max(st.Shards, len(m.Shards))
		}
		if reflect.DeepEqual(st, was) {
			return st, nil
		}
		st.Format = stateFormat
		switch err := s.store(ctx, st, m.Generation); {
		case err == nil && st.Step != was.Step:
			return st, s.setGates(ctx, st)
		case err == nil:
			return st, nil
		case !errors.As(err, new(*meta.ConditionError)):
			return nil, err
		}
		if err := (ashlar.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond, Jitter: true}).Sleep(ctx, n); err != nil {
			return nil, err
		}
	}
}

func (s *Service) store(ctx context.Context, st *state, generation uint64) error {
	value, err := json.Marshal(st)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{{Key: stateKey, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: stateKey, Value: value}}}
	if st.version != 0 {
		txn.Conds[0].Kind, txn.Conds[0].Version = meta.CondVersion, st.version
	}
	if st.action != "" {
		r := audit.Record{Time: s.now(), Actor: "site", Via: s.cfg.Gateway, Action: "site:" + st.action, Resource: st.Peer, Result: audit.OK}
		r.Set("Role", st.Role)
		if st.detail != "" {
			r.Set("Detail", st.detail)
		}
		txn.Puts = append(txn.Puts, r.Txn().Puts...)
	}
	// A cluster that is full must still change its role, and send its revocations.
	if err := s.rows.Bind(meta.Options{Removal: true, Generation: &generation}).Commit(ctx, 0, txn); err != nil {
		return err
	}
	if st.action != "" {
		s.log.Info("the pair of sites has changed", "change", st.action, "role", st.Role, "peer", st.Peer)
	}
	st.action, st.detail = "", ""
	s.decoded.Store(&decodedState{value, *st})
	return nil
}

// setGates brings the gates of all shards up to a state. It never takes one back to an earlier step.
func (s *Service) setGates(ctx context.Context, st *state) error {
	var mu sync.Mutex
	var highest uint64
	err := parallel.Try(atOnce, st.Shards, func(shard int) error {
		for {
			options := meta.Options{Removal: true, Generation: new(s.rows.Map().Generation)}
			g, err := s.gates.Read(ctx, ashlar.ShardID(shard))
			if err != nil || g.Step >= st.Step {
				mu.Lock()
				defer mu.Unlock()
				highest = max(highest, g.Step)
				return err
			}
			err = s.rows.Bind(options).Commit(ctx, ashlar.ShardID(shard), g.Replace(st.mode(), st.Step))
			if !errors.As(err, new(*meta.ConditionError)) {
				return err
			}
		}
	})
	if err != nil || highest <= st.Step {
		return err
	}
	// Either the state has moved on, or shard 0 has gone back in time.
	_, err = s.update(ctx, func(now *state) error {
		if now.Step < highest {
			now.Step = highest
			now.step(s.now())
		}
		return nil
	})
	return err
}
