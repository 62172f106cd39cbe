package directory

// The directory's side of a pair of sites. Rows travel as they are, but each site seals secrets
// with its own keys. Package sitesync decides what is sent when.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

const sortTenant, sortTenantName, sortCreations, sortRoster = 'a', 'A', 'c', 'w'

// mirrored reports whether both sites have a row.
func mirrored(key []byte) bool {
	if len(key) < 3 {
		return false
	}
	return key[0] == row.KindIdentity && key[1] != sortFallback && key[1] != sortRoster || bytes.HasPrefix(key, deletedKeyRow(""))
}

func isSort(key []byte, sort byte) bool { return key[0] == row.KindIdentity && key[1] == sort }

func hasSecret(key []byte) bool { return isSort(key, sortKey) || isSort(key, sortSession) }

// commit commits the change. One that both sites must have passes the gate.
func (ch *change) commit() error {
	ch.noteExternalWrites()
	keys := slices.Clone(ch.txn.Deletes)
	for _, p := range ch.txn.Puts {
		keys = append(keys, p.Key)
	}
	for _, a := range ch.txn.Adds {
		keys = append(keys, a.Key)
	}
	w, now := &writegate.Write{Pass: ch.pass}, ch.d.clock()
	for _, key := range keys {
		if mirrored(key) && ch.pass.Writer == writegate.Client { // the other site has the rest already
			w.Log = append(w.Log, writegate.Subject{Row: key}.Changed(now))
		}
	}
	if ch.local || w.Log == nil && ch.pass == (writegate.Pass{}) {
		return ch.d.commit(ch.ctx, ch.options, &ch.txn)
	}
	options := ch.options
	if len(ch.txn.Puts) == 0 && ch.d.paired() { // the gate's log entry is a put, but must not make a full store reject a removal
		options = options.asRemoval()
	}
	return ch.d.gates.Commit(ch.ctx, shard, w, &ch.txn, func(txn *meta.Txn) error { return ch.d.commit(ch.ctx, options, txn) })
}

// RowState is what a site has of a row.
type RowState struct {
	Key []byte
	// Value is nil if there is no such row. It lacks Secret, which is not sealed.
	Value, Secret []byte `json:",omitempty"`
	// Deleted says that an access key without a row is known to have been deleted.
	Deleted bool `json:",omitempty"`
	// Denials are those that a principal has through its attached policies and groups. Only a merge needs them.
	Denials map[string][]string `json:",omitempty"`
}

// Mirror reads and writes identities as complete states.
type Mirror struct{ d *Directory }

// NewMirror returns the Mirror of a Directory.
func NewMirror(d *Directory) *Mirror { return &Mirror{d} }

// Prepare creates what a standby cannot create when it needs it: the secret of session tokens.
func (m *Mirror) Prepare(ctx context.Context) error {
	_, err := m.d.sessionSecret(ctx, true)
	return err
}

// Accounts returns the accounts of the configuration, which no row has. The operator's is first.
func (m *Mirror) Accounts() (accounts []string) {
	for _, a := range m.d.Static.Accounts() {
		text := a.ID + " (" + a.Canonical + ")"
		if a == m.d.Operator() {
			accounts = slices.Insert(accounts, 0, text)
		} else {
			accounts = append(accounts, text)
		}
	}
	return accounts
}

// Any describes one identity, or returns "" if there is none.
func (m *Mirror) Any(ctx context.Context) (string, error) {
	for _, sort := range []byte{sortTenantName, byte(User), byte(Group), byte(Role), sortPolicy, sortProvider, sortKey} {
		page, err := m.d.scan(ctx, meta.ScanRequest{Start: []byte{row.KindIdentity, sort}, End: []byte{row.KindIdentity, sort + 1}, Limit: 1, KeysOnly: true})
		if err != nil {
			return "", err
		}
		if len(page.Rows) > 0 {
			return m.Describe(page.Rows[0].Key), nil
		}
	}
	return "", nil
}

// Describe names a row for people.
func (m *Mirror) Describe(key []byte) string {
	const accountBytes = 32
	if !mirrored(key) {
		return fmt.Sprintf("row %q", key)
	}
	rest := key[2:]
	if key[0] == row.KindAudit {
		return fmt.Sprintf("the record of the deleted access key %q", rest)
	}
	global := map[byte]string{sortKey: "access key", sortTenant: "account", sortTenantName: "account", sortCreations: "account"}
	inAccount := map[byte]string{byte(User): "user", byte(Group): "group", byte(Role): "role", sortPolicy: "policy", sortProvider: "identity provider",
		sortListed: "LDAP group", sortCounter: "the count of uses of"}
	switch what := inAccount[key[1]]; {
	case key[1] == sortSession:
		return "the secret of temporary credentials"
	case key[1] == sortRateLimits:
		return "the list of rate limits"
	case what == "" || len(rest) < accountBytes:
		return fmt.Sprintf("%s %q", global[key[1]], rest)
	default:
		owner := hex.EncodeToString(rest[:accountBytes])
		if a := m.d.Static.Account(owner); a != nil {
			owner = a.Name
		} else if id := account.IDOf(owner); id != "" {
			owner = id
		}
		return fmt.Sprintf("%s %q of account %s", what, rest[accountBytes:], owner)
	}
}

// Export returns the state of a row.
func (m *Mirror) Export(ctx context.Context, key []byte) (*RowState, error) {
	if !mirrored(key) {
		return nil, ashlar.E("directory: export", m.Describe(key), ashlar.Invalid, nil)
	}
	r, err := m.d.row(ctx, key)
	if err != nil {
		return nil, err
	}
	if r != nil {
		return m.stateOf(ctx, r)
	}
	state := &RowState{Key: key}
	if isSort(key, sortKey) {
		was, err := m.d.row(ctx, deletedKeyRow(string(key[2:])))
		state.Deleted = was != nil
		return state, err
	}
	return state, nil
}

func (m *Mirror) stateOf(ctx context.Context, r *meta.Row) (*RowState, error) {
	state := &RowState{Key: r.Key, Value: r.Value}
	if isSort(r.Key, sortCreations) { // only its presence means anything
		state.Value = make([]byte, 8)
	}
	if !hasSecret(r.Key) {
		return state, nil
	}
	rec, k, err := sealedKey(r)
	if err != nil {
		return nil, err
	}
	secret, err := m.d.open(ctx, rec.GetSecret(), k.Subject)
	if err != nil {
		return nil, err
	}
	rec.GetSecret().By, rec.GetSecret().Value, state.Secret = "", nil, secret[:]
	state.Value, err = proto.MarshalOptions{Deterministic: true}.Marshal(rec)
	return state, err
}

// sealed returns the row of a state, with its secret sealed by this site's keys.
func (m *Mirror) sealed(ctx context.Context, state *RowState) ([]byte, error) {
	if !hasSecret(state.Key) {
		return state.Value, nil
	}
	rec, k, err := sealedKey(&meta.Row{Key: state.Key, Value: state.Value})
	if err != nil {
		return nil, err
	}
	if rec.GetSecret() == nil || len(state.Secret) != len(sse.Key{}) {
		return nil, ashlar.E("directory: mirror", m.Describe(state.Key), ashlar.Invalid, nil)
	}
	s, err := m.d.seal(ctx, sse.Key(state.Secret), k.Subject)
	if err != nil {
		return nil, err
	}
	rec.GetSecret().By, rec.GetSecret().Value = s.By, s.Value
	return proto.MarshalOptions{Deterministic: true}.Marshal(rec)
}

// List returns the rows behind a key that begin with the same byte. It stops after limit rows, at
// last. At the end, last is nil.
func (m *Mirror) List(ctx context.Context, after []byte, limit int) (items []writegate.Item, last []byte, err error) {
	prefix := []byte{row.KindIdentity}
	if after[0] == row.KindAudit {
		prefix = deletedKeyRow("")
	}
	start := slices.MaxFunc([][]byte{prefix, append(slices.Clip(after), 0)}, bytes.Compare)
	page, err := m.d.scan(ctx, meta.ScanRequest{Start: start, End: row.Successor(prefix), Limit: limit})
	for _, r := range page.Rows {
		if page.Next != nil {
			last = r.Key
		}
		if !mirrored(r.Key) {
			continue
		}
		// A secret that cannot be opened differs from all, and must not hide the other rows.
		sum := sha256.Sum256(r.Value)
		if state, err := m.stateOf(ctx, &r); err == nil {
			sum = sha256.Sum256(slices.Concat(state.Value, state.Secret))
		}
		items = append(items, writegate.Item{Subject: writegate.Subject{Row: r.Key}, Position: r.Key, Digest: sum[:16]})
	}
	return items, last, err
}

// Put makes rows of a standby equal to the primary's. A row whose secret cannot be sealed is removed, so
// that no former secret keeps working; failed has the cause by its position.
func (m *Mirror) Put(ctx context.Context, session uint64, states []*RowState) (failed map[int]error, err error) {
	failed = map[int]error{}
	values := make([][]byte, len(states))
	for i, state := range states {
		if !mirrored(state.Key) {
			return nil, ashlar.E("directory: mirror", m.Describe(state.Key), ashlar.Invalid, nil)
		}
		if state.Value == nil {
			continue
		}
		if values[i], err = m.sealed(ctx, state); err != nil {
			failed[i] = err
		}
	}
	// A standby that is full must still accept a revocation, and most of those write rows.
	options := m.d.forRequest().asRemoval()
	for done := 0; done < len(states) && err == nil; {
		from := done
		err = m.d.changeWith(ctx, options, func(ch *change) error {
			ch.pass = writegate.Pass{Writer: writegate.Primary, Session: session}
			size := 0
			for done = from; done < len(states) && len(ch.txn.Puts) < putRowsMax && size < putBytesMax; done++ {
				key, value := states[done].Key, values[done]
				if value == nil {
					ch.drop(key)
					continue
				}
				ch.txn.Puts, size = append(ch.txn.Puts, meta.Put{Key: key, Value: value}), size+len(value)
				if p := new(Principal); isSort(key, byte(User)) && proto.Unmarshal(value, p) == nil {
					m.d.members.Update(&ch.txn, key, nil, p.Groups) // outdated entries do no harm
				}
			}
			return nil
		})
		err = meta.IgnoreUnsaved(err) // the primary would repeat these rows, and never send later revocations
	}
	return failed, err
}

// A transaction of Put ends at these bounds, which leave space for one more row with its index entries.
const putRowsMax, putBytesMax = meta.TxnItemsMax / 8, meta.TxnBytesMax / 8

// EndSessions removes the secret of session tokens from a standby that leaves its pair. Otherwise each
// cluster would continue to accept the tokens that the other issues by its own trust policies.
func (m *Mirror) EndSessions(ctx context.Context, session uint64) error {
	_, err := m.Put(ctx, session, []*RowState{{Key: sessionRow()}})
	return err
}
