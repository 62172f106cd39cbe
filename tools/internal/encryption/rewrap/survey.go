package rewrap

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/s3gw/transit"
	"ashlar/tools/internal/cli/ui"
)

// Report says what needs each key. Fields are only ever added.
type Report struct {
	Keys []*Usage `json:"keys"`
	// Unsure says why no key can be called unused.
	Unsure string `json:"unsure,omitempty"`
	// Unencrypted counts the secrets that were stored without a keyring.
	Unencrypted  int64  `json:"unencrypted_secrets"`
	Rewrapped    int64  `json:"rewrapped"`
	Failed       int64  `json:"failed"`
	FirstFailure string `json:"first_failure,omitempty"`
	// Mismatches describe the gateways that lack a key of the cluster. They do not report their keys.
	Mismatches []string `json:"mismatches,omitempty"`
	// Vault is set if some gateway has a key server.
	Vault bool `json:"vault,omitempty"`

	held bool // only a recent write keeps some key from being unused
}

// Usage is what needs one key.
type Usage struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"`
	Versions int64  `json:"versions"`
	Uploads  int64  `json:"uploads"`
	// Secrets are those of access keys, and the one of all sessions.
	Secrets int64 `json:"secrets"`
	// Buckets name the key in their default encryption or an inventory.
	Buckets []string `json:"buckets,omitempty"`
	// CurrentOn are the gateways that seal with it, MissingOn those not known to have it.
	CurrentOn []string `json:"current_on,omitempty"`
	MissingOn []string `json:"missing_on,omitempty"`
	// Newest is set if it is the last sse-s3 key in a gateway's file, used or not.
	Newest bool `json:"newest,omitempty"`
	// UnusedSince is set if the key may be removed from the gateways.
	UnusedSince time.Time `json:"unused_since,omitzero"`
	// Digest is that of the unused key. Another cluster may have a key of the same name.
	Digest string `json:"digest,omitempty"`
	// Abandoned is set if data needs the key, but an operator has declared it lost.
	Abandoned bool `json:"abandoned,omitempty"`

	resealed bool // this pass has sealed rows with it, and counted them for their previous key
}

func (u *Usage) hasData() bool { return u.resealed || u.Versions+u.Uploads+u.Secrets > 0 }

func (u *Usage) needed() bool {
	return u.hasData() || len(u.Buckets)+len(u.CurrentOn) > 0
}

func (r *Report) of(k keyring.Key) *Usage {
	i, found := slices.BinarySearchFunc(r.Keys, k, func(u *Usage, k keyring.Key) int {
		return cmp.Or(cmp.Compare(k.Kind, u.Kind), cmp.Compare(u.Name, k.Name))
	})
	if !found {
		r.Keys = slices.Insert(r.Keys, i, &Usage{Kind: k.Kind, Name: k.Name})
	}
	return r.Keys[i]
}

// Survey counts what needs each key. It needs no key itself.
func (c *Cluster) Survey(ctx context.Context) (*Report, error) {
	return c.survey(ctx, c.Meta, func(*store.SealedKey) (bool, error) { return false, nil }, nil, nil)
}

// survey scans all metadata once, through rows. With lastUse, which says until when commits with an
// old key may have begun, it first lets those finish. At may be nil.
func (c *Cluster) survey(ctx context.Context, rows meta.Store, fn store.Resealer, lastUse func(*keyring.Roster) time.Time, at *position) (*Report, error) {
	roster, err := keyring.ReadRoster(ctx, c.Meta)
	for n := 0; err == nil && lastUse != nil && n < passesMax && time.Since(lastUse(roster)) < settle; n++ {
		c.Say("Waiting for writes that began with the previous key.")
		if err = ashlar.Sleep(ctx, min(settle, settle-time.Since(lastUse(roster)))); err == nil {
			roster, err = keyring.ReadRoster(ctx, c.Meta)
		}
	}
	if err != nil {
		return nil, err
	}
	st, err := c.status(ctx)
	if err != nil {
		return nil, err
	}
	stranger := strangerIn(st)
	began, report := time.Now(), &Report{Keys: []*Usage{}, Unsure: stranger(roster)}
	for _, code := range st.Codes {
		if code.Code == health.KeyringMismatch {
			report.Mismatches = append(report.Mismatches, code.Summary)
		}
	}
	if err := c.scan(ctx, rows, roster, fn, at, report); err != nil {
		return nil, err
	}
	if err := c.buckets(ctx, roster, report); err != nil {
		return nil, err
	}
	counted := *report
	_, err = keyring.UpdateRoster(ctx, c.Meta, func(r *keyring.Roster) error {
		*report = counted
		report.Keys = nil
		for _, u := range counted.Keys {
			report.Keys = append(report.Keys, new(*u))
		}
		report.Unsure = cmp.Or(report.Unsure, stranger(r))
		if began.Sub(switched(r)) < settle {
			report.Unsure = cmp.Or(report.Unsure, "a gateway changed its key a moment ago")
		}
		report.conclude(r, began)
		report.seek(r)
		return nil
	})
	return report, err
}

func switched(r *keyring.Roster) (latest time.Time) {
	for _, g := range r.Gateways {
		if g.Switched.After(latest) {
			latest = g.Switched
		}
	}
	return latest
}

func (c *Cluster) scan(ctx context.Context, rows meta.Store, roster *keyring.Roster, fn store.Resealer, at *position, report *Report) error {
	var mu sync.Mutex
	var seen, finished uint64
	count := func(k *store.SealedKey) (bool, error) {
		old := *k
		changed, err := fn(k)
		mu.Lock()
		defer mu.Unlock()
		seen++
		c.Progress.Set(finished, uint64(c.Shards+1), "%d sealed keys read in this pass", seen)
		if changed && !transit.Sealed(k.Sealed) {
			report.of(roster.Resolve(k.Mode, k.KeyID)).resealed = true
		}
		switch { // as it was: the change may be dropped
		case transit.Sealed(old.Sealed), old.Row == row.KindDone: // that copy is never opened
		case old.KeyID == "":
			report.Unencrypted++
		case old.Row == row.KindObject:
			report.of(roster.Resolve(old.Mode, old.KeyID)).Versions++
		case old.Row == row.KindUpload:
			report.of(roster.Resolve(old.Mode, old.KeyID)).Uploads++
		default:
			report.of(roster.Resolve(old.Mode, old.KeyID)).Secrets++
		}
		return changed, err
	}
	pass := store.ResealPass{Shards: c.Shards, Reseal: count, Finished: func() {
		mu.Lock()
		defer mu.Unlock()
		finished++
	}}
	if at != nil {
		at.track(ctx, &pass)
	}
	if pass.From != nil {
		report.Unsure = cmp.Or(report.Unsure, "this pass has left out the rows that an earlier command has read")
	}
	objects, err := store.ResealShards(ctx, rows, pass)
	if err != nil {
		return err
	}
	if at != nil {
		at.remove(ctx)
	}
	secrets, err := directory.Reseal(ctx, rows, count)
	report.Rewrapped = objects.Changed + secrets.Changed
	if objects.Unreadable+secrets.Unreadable > 0 {
		report.Unsure = "some metadata rows are damaged, or of a newer version"
	}
	return err
}

// buckets finds the settings that name a key of the keyring.
func (c *Cluster) buckets(ctx context.Context, roster *keyring.Roster, report *Report) error {
	if slices.ContainsFunc(roster.Gateways, func(g keyring.Gateway) bool { return g.Vault }) {
		return nil // they name Vault's
	}
	var scan meta.Scanner = func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		return c.Meta.Scan(ctx, 0, req)
	}
	for r, err := range scan.Rows(ctx, meta.ScanRequest{Start: []byte{row.KindBucket}, End: []byte{row.KindBucket + 1}}) {
		if err != nil {
			return err
		}
		var b row.Bucket
		if err := row.Decode(r.Key, r.Value, &b); err != nil {
			return err
		}
		named := []s3.Inventory{}
		if i := slices.IndexFunc(b.Settings, func(s *row.Setting) bool { return s.Name == inventory.Reader.Name }); i >= 0 {
			if err := json.Unmarshal(b.Settings[i].Value, &named); err != nil {
				return fmt.Errorf("the inventory of bucket %s: %w", r.Key[1:], err)
			}
		}
		for _, n := range append(named, s3.Inventory{KeyID: b.DefaultEncryption.GetKeyId()}) {
			if k := roster.Resolve(store.SSEKMS, n.KeyID); k.Name != "" {
				report.of(k).Buckets = slices.Compact(append(report.of(k).Buckets, string(r.Key[1:])))
			}
		}
	}
	return nil
}

// conclude adds what the roster knows, and marks the keys in it that are unused since the scan began.
func (r *Report) conclude(roster *keyring.Roster, began time.Time) {
	var known []keyring.Key
	for _, a := range roster.Accepted {
		counted := slices.ContainsFunc(r.Keys, func(u *Usage) bool { return u.Kind == a.Kind && u.Name == a.Name })
		if a.Unused.IsZero() || counted && !nameIsReused(roster, a) { // the roster also remembers removed keys
			known = append(known, a.Key)
		}
	}
	for _, g := range roster.Gateways {
		r.Vault = r.Vault || g.Vault
		known = append(known, roster.Keyrings[g.Keyring]...)
		if k := last(roster.Keyrings[g.Keyring]); k.Name != "" && !g.Vault {
			r.of(k).Newest = true
		}
		for _, k := range slices.Compact([]keyring.Key{g.Current, g.Default}) {
			if k.Name != "" {
				r.of(k).CurrentOn = append(r.of(k).CurrentOn, g.Name)
			}
		}
	}
	for _, k := range known {
		u := r.of(k)
		for _, g := range roster.Lacking(k) {
			if !slices.Contains(u.MissingOn, g.Name) {
				u.MissingOn = append(u.MissingOn, g.Name)
			}
		}
		switch a := roster.Find(k); {
		case a == nil:
		case u.needed() && nameIsReused(roster, *a):
		case u.needed() && a.Abandoned:
			u.Abandoned = true
		case u.needed():
			if u.hasData() || !roster.RemovedSomewhere(k) { // a bucket's setting alone must not stop gateways
				a.Unused = time.Time{}
			}
		case began.Sub(a.HeldUntil) < settle: // the scan may have missed that commit
			r.held = true
		case r.Unsure == "":
			a.Unused = cmp.Or(a.Unused, time.Now().UTC().Truncate(time.Second))
			u.UnusedSince, u.Digest = a.Unused, k.Digest
		}
	}
	for _, u := range r.Keys {
		if !slices.ContainsFunc(known, func(k keyring.Key) bool { return k.Kind == u.Kind && k.Name == u.Name }) {
			for _, g := range roster.Gateways {
				u.MissingOn = append(u.MissingOn, g.Name)
			}
		}
	}
}

// seek makes gateways report the keys that data needs and they lack. Only a complete scan ends such a report.
func (r *Report) seek(roster *keyring.Roster) {
	if r.Unsure == "" {
		roster.Sought = nil
	}
	for _, u := range r.Keys {
		if u.hasData() {
			roster.Seek(keyring.Key{Kind: u.Kind, Name: u.Name})
		}
	}
}

// nameIsReused reports whether a key is unused, and rows with its name belong to another key.
func nameIsReused(roster *keyring.Roster, a keyring.Accepted) bool {
	return !a.Unused.IsZero() && slices.ContainsFunc(roster.Accepted, func(other keyring.Accepted) bool {
		return other.Kind == a.Kind && other.Name == a.Name && other.Unused.IsZero()
	})
}

// Render prints the report for people.
func (r *Report) Render(out io.Writer) error {
	w := ui.NewTable(out)
	w.Line("KEY\tVERSIONS\tUPLOADS\tSECRETS\tBUCKETS\tSTATE\tNOT CONFIRMED ON")
	var notes []string
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	withKey, condition := "With an sse-s3 key, ", ""
	if r.Vault { // a rewrap then seals with no key of the keyring
		withKey, condition = "", " if [vault] in gateway.toml has an sse-s3-key"
	}
	for _, u := range r.Keys {
		state := "waiting"
		switch {
		case u.Abandoned:
			state = "abandoned"
			note("%s %s was abandoned: only a gateway that has it can read what it has sealed.", u.Kind, u.Name)
		case len(u.CurrentOn) > 0:
			state = "current"
		case u.needed():
			state = "needed"
		case !u.UnusedSince.IsZero():
			state = "unused"
			note("%s %s may be removed from the gateways. Keep a copy while you keep backups from before %s UTC.", u.Kind, u.Name, u.UnusedSince.Format(time.DateTime))
		}
		if u.hasData() && !u.Abandoned && len(u.MissingOn) > 0 {
			note("Data needs %s %s, which is not confirmed on %s: add its line there. Overwrite no keyring, because it may have the last copy.",
				u.Kind, u.Name, strings.Join(u.MissingOn, ", "))
		} else if state == "needed" && u.Kind == keyring.KindS3 && !u.Newest && u.hasData() {
			note("%s %s is an old key: `ashlar keyring rewrap` replaces it%s.", u.Kind, u.Name, condition)
		}
		if n := len(u.Buckets); n > 0 {
			note("%s %s is named in the default encryption or inventory of %d buckets, such as %s.", u.Kind, u.Name, n, u.Buckets[0])
		}
		w.Line("%s %s\t%d\t%d\t%d\t%d\t%s\t%s", u.Kind, u.Name, u.Versions, u.Uploads, u.Secrets, len(u.Buckets), state, cmp.Or(strings.Join(u.MissingOn, ", "), "-"))
	}
	notes = append(notes, r.Mismatches...)
	if r.Rewrapped > 0 {
		note("Re-wrapped: %d.", r.Rewrapped)
	}
	if r.Unencrypted > 0 {
		note("Secrets stored unencrypted: %d. %s`ashlar keyring rewrap` encrypts them%s.", r.Unencrypted, withKey, condition)
	}
	if r.Unsure != "" {
		note("Remove no key yet: %s.", r.Unsure)
	}
	for _, text := range notes {
		w.Line("%s", text)
	}
	return w.Flush()
}
