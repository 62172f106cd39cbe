package segment

import (
	"slices"
	"testing"
)

func TestContentFollowsTheLivePieces(t *testing.T) {
	d := newDisk(t)
	kept, deleted := d.put(1, 1, 100), d.put(2, 1, 5000)
	if err := d.log.Delete(t.Context(), deleted.Key); err != nil {
		t.Fatal(err)
	}
	want := []Held{{
		Table: kept.Stripe.Table(), Code: kept.Code, Journal: kept.Stripe.IsJournal(),
		Pieces: 1, RecordBytes: d.log.Usage().Used, StripeBytes: int64(kept.StripeBytes),
	}}
	if got := d.log.Content(); !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	d.kill()
	d.reopen()
	if got := d.log.Content(); !slices.Equal(got, want) {
		t.Errorf("after a restart: %+v, want %+v", got, want)
	}
}
