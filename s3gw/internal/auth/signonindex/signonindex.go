// Package signonindex finds the users of single sign-on that need work or sign in, without reading the others.
//
//	'e' "sign-on index " account                                   the state of the last build, as JSON
//	'e' "sign-on index " account list provider(16) asked(8) name   an entry; provider is a hash
//
// An entry is only a hint, so readers check the user that it names, and retire it if it is outdated.
// Each transaction that writes a user also writes its entries, even those that exist. So an entry
// whose version is unchanged since before its user was read can be retired safely.
//
// Versions 1 to 4 wrote no entries, so the first build is step 7 of the migrations (see placement/state). The
// index is complete only if it was built since Map.Level last changed. All rows are on shard 0. The journal
// leaves them out, so a recovery or restore also requires a build.
//
// Package dirindex follows the same rules, but has no order by time.
package signonindex

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	// LDAP is the provider of a directory's users. It is no URL: an entry's id is the same at every replica.
	LDAP = "ldap"

	format   = 2
	pageRows = 1000
	// rebuildAfter bounds the effect of a missing entry.
	rebuildAfter = 24 * time.Hour
)

// List is a reason to look at a user.
type List byte

const (
	// Checks are the users that the provider can be asked about, by when it last was.
	Checks List = 'c'
	// Duplicates are the users of a person who has several. Only a build finds them.
	Duplicates List = 'd'
	// Paused are the users with credentials that do not work because a group may have been renamed.
	Paused List = 'p'
	// Known has every user under its subject and its former names. Such a term takes the place of the provider.
	Known List = 'k'
)

// Entry puts a user on a list.
type Entry struct {
	List           List
	Provider, Name string
	// AskedNs is set only for Checks.
	AskedNs int64
}

// External is the provider's part of a user's row.
type External interface {
	GetProvider() string
	GetAskedNs() int64
	GetRefreshToken() []byte
	GetNeededUntilS() int64
	GetMissedGroups() []string
}

// EntriesOf returns the entries that a user must have, except for Duplicates and Known. Time only removes some.
func EntriesOf(name string, e External, now time.Time) (entries []Entry) {
	needed := now.Unix() < e.GetNeededUntilS()
	if len(e.GetRefreshToken()) > 0 || e.GetProvider() == LDAP && needed {
		entries = append(entries, Entry{Checks, e.GetProvider(), name, e.GetAskedNs()})
	}
	if len(e.GetMissedGroups()) > 0 && needed {
		entries = append(entries, Entry{List: Paused, Provider: e.GetProvider(), Name: name})
	}
	return entries
}

func stateKey(account string) []byte {
	return row.LeaseKey("sign-on index " + strings.ToLower(account))
}

func listKey(account string, list List, provider string) []byte {
	sum := sha256.Sum256([]byte(provider))
	return slices.Concat(stateKey(account), []byte{byte(list)}, sum[:16])
}

// signBit makes the order of the keys that of signed times.
const signBit = 1 << 63

func (e Entry) key(account string) []byte {
	return append(binary.BigEndian.AppendUint64(listKey(account, e.List, e.Provider), uint64(e.AskedNs)^signBit), e.Name...)
}

// Add makes a transaction write entries. The account is a canonical id.
func Add(txn *meta.Txn, account string, entries []Entry) {
	for _, e := range entries {
		txn.Puts = append(txn.Puts, meta.Put{Key: e.key(account), Value: []byte{1}})
	}
}

// Invalidate makes a transaction require a new build, also if one is running.
func Invalidate(txn *meta.Txn, account string) {
	key := stateKey(account)
	if !slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return bytes.Equal(p.Key, key) }) {
		txn.Puts = append(txn.Puts, meta.Put{Key: key, Value: []byte("{}")})
	}
}

// Index is that of one account.
type Index struct {
	*job.Runner
	Account string
}

// State says whether an index can be used.
type State struct {
	Complete bool
	BuildDue bool

	next      build
	unchanged meta.Cond
}

type build struct {
	// Period names the time in which all writers have maintained the index.
	Period string
	Began  time.Time
}

// State reads the state.
func (x Index) State(ctx context.Context) (State, error) {
	m := x.Map()
	if m == nil {
		return State{}, nil
	}
	s := State{
		next:      build{fmt.Sprintf("%d/%d/%d/%x", format, uint64(m.LevelSince), m.Generation, m.Restore.Run), x.Now()},
		unchanged: meta.Cond{Key: stateKey(x.Account), Kind: meta.CondAbsent},
	}
	r, err := x.Get(ctx, 0, s.unchanged.Key)
	var last build
	if r != nil {
		s.unchanged.Kind, s.unchanged.Version = meta.CondVersion, r.Version
		s.Complete = json.Unmarshal(r.Value, &last) == nil && last.Period == s.next.Period
	}
	s.BuildDue = !s.Complete || s.next.Began.Sub(last.Began).Abs() >= rebuildAfter
	return s, err
}

// Insert writes entries for a build. It needs no conditions: an outdated entry does no harm.
func (x Index) Insert(ctx context.Context, entries []Entry) error {
	for batch := range slices.Chunk(entries, pageRows) {
		txn := &meta.Txn{}
		Add(txn, x.Account, batch)
		if err := x.Commit(ctx, 0, txn); err != nil {
			return err
		}
	}
	return nil
}

// Finish ends a build that has inserted the entries of all users. began is from before it read the first.
func (x Index) Finish(ctx context.Context, began State) error {
	value, err := json.Marshal(began.next)
	if err != nil {
		return err
	}
	return x.Commit(ctx, 0, &meta.Txn{Conds: []meta.Cond{began.unchanged}, Puts: []meta.Put{{Key: began.unchanged.Key, Value: value}}})
}

// Found is an entry as it was read.
type Found struct {
	Entry
	version uint64
}

// All returns the entries of a list.
func (x Index) All(ctx context.Context, list List, provider string) ([]Found, error) {
	prefix := listKey(x.Account, list, provider)
	return x.read(ctx, Entry{List: list, Provider: provider}, prefix, row.Successor(prefix), 0)
}

// Due returns the Checks whose times are at least age from now, also in the future: that comes from
// a wrong clock. A limit other than zero applies to each of the two.
func (x Index) Due(ctx context.Context, provider string, now time.Time, age time.Duration, limit int) ([]Found, error) {
	of, prefix := Entry{List: Checks, Provider: provider}, listKey(x.Account, Checks, provider)
	at := func(t time.Time) []byte {
		return Entry{List: Checks, Provider: provider, AskedNs: t.UnixNano()}.key(x.Account)
	}
	past, err := x.read(ctx, of, prefix, at(now.Add(-age+time.Nanosecond)), limit)
	if err != nil {
		return nil, err
	}
	future, err := x.read(ctx, of, at(now.Add(age)), row.Successor(prefix), limit)
	return append(past, future...), err
}

func (x Index) read(ctx context.Context, of Entry, start, end []byte, limit int) (found []Found, err error) {
	req, head := meta.ScanRequest{Start: start, End: end, Limit: pageRows, KeysOnly: true}, len(listKey(x.Account, of.List, of.Provider))
	if limit > 0 {
		req.Limit = limit
	}
	for r, err := range x.Shard(0).Rows(ctx, req) {
		if err != nil {
			return nil, err
		}
		if rest := r.Key[head:]; len(rest) > 8 {
			of.AskedNs, of.Name = int64(binary.BigEndian.Uint64(rest)^signBit), string(rest[8:])
			found = append(found, Found{of, r.Version})
			if len(found) == limit {
				break
			}
		}
	}
	return found, nil
}

// Reread returns an entry with its present version, and reports false if it is gone or cannot be read.
func (x Index) Reread(ctx context.Context, f Found) (Found, bool) {
	r, _ := x.Get(ctx, 0, f.key(x.Account))
	if r == nil {
		return Found{}, false
	}
	return Found{f.Entry, r.Version}, true
}

// Retire removes an entry, unless it was written again since it was read. The entries that its user
// has instead normally exist; writing them repairs any that is missing.
func (x Index) Retire(ctx context.Context, old Found, instead []Entry) error {
	key := old.key(x.Account)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: old.version}}, Deletes: [][]byte{key}}
	Add(txn, x.Account, instead)
	if err := x.Commit(ctx, 0, txn); !errors.As(err, new(*meta.ConditionError)) {
		return err
	}
	return nil
}
