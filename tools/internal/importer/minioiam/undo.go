package minioiam

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/provision/iamsync"
)

const snapshotFormat = 1

// snapshot has what a final run is about to remove or replace. It has no secret: a removed key
// stays at the gateway, inactive, and the gateway keeps a replaced secret.
type snapshot struct {
	Format    int       `json:"format"`
	Source    string    `json:"source"`
	KeepUntil time.Time `json:"keep_until"`
	Entities  []saved   `json:"entities"`
}

// saved is the source's part of a user, group or policy.
type saved struct {
	Kind iamsync.Kind `json:"kind"`
	Name string       `json:"name"`
	// Document is that of a policy, or the import's inline policy of a user or group.
	Document  string     `json:"document,omitempty"`
	Policies  []string   `json:"policies,omitempty"`
	Groups    []string   `json:"groups,omitempty"`
	Suspended bool       `json:"suspended,omitempty"`
	Keys      []savedKey `json:"keys,omitempty"`
}

type savedKey struct {
	ID       string   `json:"id"`
	Inactive bool     `json:"inactive,omitempty"`
	State    keyState `json:"state"`
	Replaced bool     `json:"replaced,omitempty"`
}

// inlineOf names the inline policy that the export decides.
var inlineOf = map[iamsync.Kind]string{kindUser: rootPolicy, kindGroup: disabledPolicy}

// keep saves the entities that a final run changes, as they are before its first step.
func (r *Part) keep(ctx context.Context) error {
	if !r.run.Final {
		return nil
	}
	changed, removed, keys, replaced := map[iamsync.Ref]bool{}, map[iamsync.Ref]bool{}, map[string]bool{}, map[string]bool{}
	until := r.keepUntil().Truncate(time.Second)
	for _, s := range r.steps.Steps {
		switch holder := r.holders[s.KeyID]; {
		case s.Action == iamsync.Remove: // an earlier run has removed it, and its time is over
		case s.KeyID == "" && s.Field == iamsync.FieldMark:
			if s.To == r.own.entity(until).Origin {
				changed[s.Ref], removed[s.Ref] = true, true
			}
		case s.KeyID == "":
			changed[s.Ref] = true
		case holder == nil: // a new key
		case s.Field != iamsync.FieldMark || !r.exports(s.KeyID):
			changed[holder.Ref], keys[s.KeyID] = true, true
			replaced[s.KeyID] = replaced[s.KeyID] || s.ReplacesKey
		}
	}
	snap := snapshot{Format: snapshotFormat, Source: r.own.source, KeepUntil: r.keepUntil()}
	for _, kind := range iamsync.Kinds {
		for _, e := range r.account.All(kind) {
			_, removedEarlier := sourceOf(e)
			if !changed[e.Ref] || !removedEarlier.IsZero() {
				continue
			}
			s := saved{Kind: kind, Name: e.Name, Document: e.Document + e.Inline[inlineOf[kind]],
				Policies: r.ownedOf(kindPolicy, e.Policies), Groups: r.ownedOf(kindGroup, e.Groups)}
			// An ordinary run has suspended what the export lacked. It comes back with its access all the same.
			s.Suspended = e.Inline[suspendedPolicy] != "" && !removed[e.Ref]
			for _, k := range e.Keys {
				if keys[k.ID] {
					s.Keys = append(s.Keys, saveKey(k, replaced[k.ID]))
				}
			}
			snap.Entities = append(snap.Entities, s)
		}
	}
	if len(snap.Entities) == 0 {
		return nil
	}
	document, err := json.Marshal(snap)
	if err != nil {
		return err
	}
	return r.run.Keep(ctx, identitiesItem, document)
}

func saveKey(k iamsync.ListedKey, replaced bool) savedKey {
	m, _ := markOf(k)
	if k.Active() || m.state == keyGone {
		return savedKey{ID: k.ID, State: keyOn, Replaced: replaced}
	}
	return savedKey{ID: k.ID, Inactive: true, State: m.state, Replaced: replaced}
}

// Restore brings back what a final run has removed or replaced. What that run has added stays.
func (r *Part) Restore(ctx context.Context, p *importplan.Plan, kept []importplan.Kept) error {
	for _, k := range kept {
		if k.Item != identitiesItem {
			continue
		}
		undo := New(nil, r.client, r.opt)
		undo.run = p
		if err := undo.restore(ctx, k.Document); err != nil {
			return fmt.Errorf("cannot restore the users: %w", err)
		}
	}
	return nil
}

func (r *Part) restore(ctx context.Context, document []byte) error {
	var snap snapshot
	if err := json.Unmarshal(document, &snap); err != nil || snap.Format != snapshotFormat {
		return errors.New("their record is damaged, or is from a newer release")
	}
	if snap.KeepUntil.Before(r.now) {
		return fmt.Errorf("they were kept only until %s", snap.KeepUntil.UTC().Format(time.RFC3339))
	}
	if err := r.readDestination(ctx); err != nil {
		return err
	}
	r.own.source = snap.Source
	r.ownMarked()
	for _, s := range snap.Entities {
		r.planRestore(s, snap.KeepUntil)
	}
	if err := r.planSteps(ctx); err != nil {
		return err
	}
	restored := map[iamsync.Subject]bool{}
	for _, s := range r.steps.Steps {
		subject, item := iamsync.Subject{Ref: s.Ref, KeyID: s.KeyID}, s.Kind.Item(s.Name)
		if s.KeyID != "" {
			item = keyItem(s.KeyID)
		}
		if !restored[subject] {
			restored[subject] = true
			r.report(Restore, item, "as it was before the final run")
		}
	}
	if r.run.DryRun {
		return nil
	}
	return r.steps.Run(ctx, r.reportProblem)
}

// planRestore adds a saved entity to the wanted state. What others have attached to it since stays.
func (r *Part) planRestore(s saved, keptUntil time.Time) {
	e := r.account.Find(s.Kind, s.Name)
	if e != nil && isOlder(e) { // the run was interrupted before it took this over, and so changed nothing
		return
	}
	if !r.owns(s.Kind, s.Name) {
		r.report(Failed, s.Kind.Item(s.Name), "it has been deleted or taken over since the run, and is not restored")
		return
	}
	declaration := iamsync.Declaration{Name: s.Name, Mark: iamsync.Mark{Origin: r.own.entity(time.Time{}).Origin, Note: e.Note}, Remark: true}
	if s.Kind == kindPolicy {
		r.state.Policies = append(r.state.Policies, iamsync.Policy{Declaration: declaration, Document: s.Document})
		return
	}
	want := iamsync.Principal{Declaration: declaration,
		Inline:   []iamsync.InlineSet{{Field: fieldInline, Documents: map[string]string{inlineOf[s.Kind]: s.Document}}},
		Policies: append(r.othersOf(kindPolicy, e.Policies), r.ownedOf(kindPolicy, s.Policies)...)}
	// A policy or group that is missing may have denied something.
	incomplete := len(r.othersOf(kindPolicy, s.Policies))+len(r.othersOf(kindGroup, s.Groups)) > 0
	if incomplete {
		r.report(Failed, s.Kind.Item(s.Name), "one of its policies or groups has been deleted or taken over since the run, so it gives no access")
	}
	if s.Kind == kindGroup {
		if incomplete {
			want.Inline[0].Documents[disabledPolicy] = iamsync.DenyAll
		}
		r.state.Groups = append(r.state.Groups, want)
		return
	}
	want.Groups = append(r.othersOf(kindGroup, e.Groups), r.ownedOf(kindGroup, s.Groups)...)
	want.Suspension, want.Suspended = suspendedPolicy, s.Suspended || incomplete
	for _, k := range s.Keys {
		if key, ok := r.restoredKey(e, k, keptUntil); ok {
			want.Keys = append(want.Keys, key)
		}
	}
	r.state.Users = append(r.state.Users, want)
}

// restoredKey returns the wanted state of a saved key, or false if the undo must leave it alone.
func (r *Part) restoredKey(u *iamsync.Entity, k savedKey, keptUntil time.Time) (want iamsync.Key, ok bool) {
	holder := r.holders[k.ID]
	var now iamsync.ListedKey
	if holder != nil {
		now, _ = holder.Key(k.ID)
	}
	if holder == u && now.Origin == originGiven { // the import never marked it, so it does not activate it
		return want, false
	}
	if holder == nil || !r.manages(holder, now) || holder != u && !k.Replaced {
		r.report(Failed, keyItem(k.ID), "it has been deleted or taken over since the run, and is not restored")
		return want, false
	}
	if deactivatedHere(now) {
		k.Inactive, k.State = true, keyOn
	}
	want = iamsync.Key{ID: k.ID, Inactive: &k.Inactive, Origin: r.own.key(k.State, time.Time{}), Remark: true}
	if k.Replaced {
		want.Restore, want.KeepUntil = true, keptUntil
	}
	if holder != u {
		want.From = holder.Name
	}
	return want, true
}
