package meta

import (
	"context"
	"reflect"
	"testing"

	"ashlar"
)

// recordingStore notes the options of each call as a Store that is not Direct reads them.
type recordingStore struct{ calls []Options }

func (s *recordingStore) note(ctx context.Context) { s.calls = append(s.calls, OptionsOf(ctx)) }

func (s *recordingStore) Get(ctx context.Context, _ ashlar.ShardID, _ []byte) (Row, error) {
	s.note(ctx)
	return Row{}, nil
}

func (s *recordingStore) Scan(ctx context.Context, _ ashlar.ShardID, _ ScanRequest) (ScanPage, error) {
	s.note(ctx)
	return ScanPage{}, nil
}

func (s *recordingStore) Commit(ctx context.Context, _ ashlar.ShardID, _ *Txn) error {
	s.note(ctx)
	return nil
}

func (s *recordingStore) GetAt(ctx context.Context, _ ashlar.ShardID, _ []byte, _ At) (Row, Seen, error) {
	s.note(ctx)
	return Row{}, Seen{}, nil
}

func (s *recordingStore) ScanAt(ctx context.Context, _ ashlar.ShardID, _ ScanRequest, _ At) (ScanPage, Seen, error) {
	s.note(ctx)
	return ScanPage{}, Seen{}, nil
}

func TestEveryCallOfAViewHasItsOptions(t *testing.T) {
	first, second := Guard{Key: []byte("first")}, Guard{Key: []byte("second"), Exists: true}
	all := Options{Guard: first, Removal: true, Journaled: true, Generation: new(uint64(7))}
	plain := t.Context()
	passedOn := all.attach(plain)
	replacing := Options{Guard: second, Generation: new(uint64(0))}
	replaced := Options{Guard: second, Removal: true, Journaled: true, Generation: new(uint64(0))}
	for name, c := range map[string]struct {
		ctx                  context.Context
		earlier, later, want Options
	}{
		"no options":             {ctx: plain},
		"a view":                 {ctx: plain, later: all, want: all},
		"a context":              {ctx: passedOn, want: all},
		"a view of a view":       {ctx: plain, earlier: all, later: replacing, want: replaced},
		"a view under a context": {ctx: passedOn, later: replacing, want: replaced},
	} {
		t.Run(name, func(t *testing.T) {
			store := &recordingStore{}
			earlier := Bind(store, c.earlier)
			view := Bind(earlier, c.later)
			_, _ = view.Get(c.ctx, 0, nil)
			_, _ = view.Scan(c.ctx, 0, ScanRequest{})
			_ = view.Commit(c.ctx, 0, &Txn{})
			for _, followers := range []Followers{
				view.(Followers),
				BindFollowers(earlier.(Followers), c.later),
				BindFollowers(BindFollowers(store, c.earlier), c.later),
			} {
				_, _, _ = followers.GetAt(c.ctx, 0, nil, At{})
				_, _, _ = followers.ScanAt(c.ctx, 0, ScanRequest{}, At{})
			}
			if len(store.calls) != 9 {
				t.Fatalf("%d calls arrived, want 9", len(store.calls))
			}
			for i, got := range store.calls {
				if !reflect.DeepEqual(got, c.want) {
					t.Errorf("call %d has %+v, want %+v", i, got, c.want)
				}
			}
			if got := OptionsFor(c.ctx, view); !reflect.DeepEqual(got, c.want) {
				t.Errorf("OptionsFor is %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestBindLeavesItsStoreUnchanged(t *testing.T) {
	store := &recordingStore{}
	journaled := Bind(struct{ Store }{store}, Options{Journaled: true})
	if _, ok := Bind(journaled, Options{Removal: true}).(Followers); ok {
		t.Error("the view has Followers, but its store has none")
	}
	_ = journaled.Commit(t.Context(), 0, &Txn{})
	if want := []Options{{Journaled: true}}; !reflect.DeepEqual(store.calls, want) {
		t.Errorf("the calls have %+v, want %+v", store.calls, want)
	}
}
