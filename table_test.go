package ashlar

import "testing"

func TestStripeIDNamesItsTable(t *testing.T) {
	for _, table := range []uint8{0, 1, 63, 255} {
		e := Extent{Write: 0x0123456789abcdef, Part: 2, Bytes: 4096, StripeBytes: 1, Table: table}
		seen, groups := map[StripeID]bool{}, map[GroupID]int{}
		for s := range e.Stripes(BucketID{1}, "key", 0, e.Bytes) {
			if s.ID.Table() != table || s.ID.Write() != e.Write || seen[s.ID] {
				t.Fatalf("table %d: stripe %v names table %d, or its id is used twice", table, s.ID, s.ID.Table())
			}
			seen[s.ID] = true
			groups[s.ID.Group(4)]++
		}
		for g := range GroupID(16) {
			if groups[g] < 200 || groups[g] > 312 {
				t.Errorf("table %d: group %d has %d of 4096 stripes, want about 256", table, g, groups[g])
			}
		}
	}
}

// Stored extents compute the ids of their stripes, so these must never change.
func TestStripeIDsOfTablesAreStable(t *testing.T) {
	e := Extent{Write: 0x0123456789abcdef, Part: 2, Bytes: 9, StripeBytes: 1}
	if got, want := e.Stripe(BucketID{1}, "key", 7).ID, NewStripeID(BucketID{1}, "key", 2, 7, e.Write); got != want {
		t.Errorf("table 0: %v, want %v", got, want)
	}
	e.Table = 3
	if got, want := e.Stripe(BucketID{1}, "key", 7).ID.String(), "2979b6f3a75626b00123456789abcdef"; got != want {
		t.Errorf("table 3: %s, want %s", got, want)
	}
}
