package daemon

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
)

// plainReferee refers to everything, and has none of the other methods of References.
type plainReferee struct{}

func (plainReferee) Refers(context.Context, ashlar.BucketID, string, []ashlar.Extent) ([]bool, error) {
	return []bool{true}, nil
}

type namingReferee struct{ plainReferee }

func (namingReferee) Name(context.Context, ashlar.BucketID) (string, error) { return "photos", nil }

type listingReferee struct {
	plainReferee
	lister
}

type walkingReferee struct{ plainReferee }

func (walkingReferee) Owners(context.Context, map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
	return nil, nil
}

func TestEachMethodOfARefereeEnablesItsFeature(t *testing.T) {
	type features struct{ dataCheck, owners, names bool }
	for referee, want := range map[trash.Referee]features{
		plainReferee{}: {}, listingReferee{}: {dataCheck: true}, walkingReferee{}: {owners: true}, namingReferee{}: {names: true},
	} {
		h := &Host{}
		h.openReferences(Options{Referee: func(meta.Store) trash.Referee { return referee }})
		_, err := h.newCensus().CheckStripes(t.Context(), []byte("{}"))
		object, _, _ := h.refers()(t.Context(), ashlar.StripeID{1}, ashlar.Owner{Key: "k"})
		if got := (features{err == nil, h.owners != nil, object == "photos/k"}); got != want {
			t.Errorf("%T has %+v, want %+v", referee, got, want)
		}
	}
}
